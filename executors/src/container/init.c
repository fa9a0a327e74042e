// The first process of a script's container. Arguments: merged|framed PROGRAM [ARGUMENT...]
// It reaps orphans, and exits with the program's status. After SIGHUP it also waits for all other processes.
// SIGTERM does the same, and is passed on to them. `process/relayed.rs` describes the frames.
// With `exec` as its first argument, it only restores the secrets of a service, and becomes the program.

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

// Many systems lack a static C library, so the usual processors do without it. `call` returns an error negated.
#if __STDC_HOSTED__
static long call(long a, long b, long c, long d, long number) {
    long result = syscall(number, a, b, c, d);
    return result < 0 ? -errno : result;
}
#else
long call(long a, long b, long c, long d, long number);
#ifdef __x86_64__
__asm__(".text; .globl _start; _start: mov (%rsp), %rdi; lea 8(%rsp), %rsi; call main;"
        "call: mov %r8, %rax; mov %rcx, %r10; syscall; ret");
#else
__asm__(".text; .globl _start; _start: ldr x0, [sp]; add x1, sp, 8; bl main;"
        "call: mov x8, x4; svc 0; ret");
#endif
#endif
#define CALL(name, a, b, c, d) call((long)(a), (long)(b), (long)(c), (long)(d), SYS_##name)

static const uint64_t SIGNALS = 1 << (SIGHUP - 1) | 1 << (SIGTERM - 1) | 1 << (SIGCHLD - 1);
// `script.rs` looks for this line.
static const char INTERRUPTED[] = "orc: the container was stopped from outside\n";

// The pipes of the two streams, and the signals.
static struct pollfd sources[3] = {{-1, POLLIN, 0}, {-1, POLLIN, 0}, {-1, POLLIN, 0}};
static long engine, engine_errors, program;
static int status = -1;
static bool is_stopping, is_interrupted;

static void print(const char *text) {
    long length = 0;
    while (text[length]) length++;
    CALL(write, STDERR_FILENO, text, length, 0);
}

static long checked(long result) {
    if (result >= 0) return result;
    print("the container has no room for another process or pipe: raise its limits\n");
    return CALL(exit, 125, 0, 0, 0);
}

static char *strip_prefix(char *text, const char *prefix) {
    while (*prefix)
        if (*text++ != *prefix++) return NULL;
    return text;
}

static const char *search_path(char **env) {
    for (char *path; *env; env++)
        if ((path = strip_prefix(*env, "PATH="))) return path;
    return "/bin:/usr/bin";
}

// Undoes the hiding of `init.rs`, and removes its variables.
static void restore_secrets(char **argv, char **env) {
    char **kept = env;
    for (char *rest; *env; env++) {
        if ((rest = strip_prefix(*env, "ORC_HIDDEN_WORKDIR="))) {
            if (CALL(chdir, rest, 0, 0, 0) == 0) continue;
            print("the script cannot enter its `workdir`: check that the image has this folder\n");
            CALL(exit, 125, 0, 0, 0);
        } else if (strip_prefix(*env, "ORC_HIDDEN_ARGUMENT_")) {
            for (char **word = argv; *word; word++)
                if ((rest = strip_prefix(*env, *word)) && *rest == '=') *word = rest + 1;
        } else {
            *kept++ = *env;
        }
    }
    *kept = NULL;
}

// Returns whether the file exists. A file without `#!` is a shell script, for which `argv[-1]` has room.
static bool execute(char *file, char **argv, char **env) {
    long error = -CALL(execve, file, argv, env, 0);
    if (error == ENOEXEC) {
        argv[-1] = "/bin/sh";
        argv[0] = file;
        CALL(execve, argv[-1], argv - 1, env, 0);
    }
    return error != ENOENT && error != ENOTDIR;
}

static bool search_and_execute(char *name, char **argv, char **env) {
    static char file[PATH_MAX];
    for (const char *at = name; *at; at++)
        if (*at == '/') return execute(name, argv, env);
    bool exists = false;
    for (const char *path = search_path(env);; path++) {
        int length = 0;
        for (; *path && *path != ':'; path++)
            if (length < PATH_MAX - 2) file[length++] = *path;
        if (length) file[length++] = '/';
        for (const char *at = name; *at && length < PATH_MAX - 1; at++) file[length++] = *at;
        file[length] = 0;
        exists |= execute(file, argv, env);
        if (!*path) return exists;
    }
}

static void become_program(char **argv, char **env) {
    restore_secrets(argv, env);
    char *name = argv[0];
    bool exists = search_and_execute(name, argv, env);
    print(name);
    print(exists ? ": cannot be executed: check its permissions\n" : ": not found: add it to the image\n");
    CALL(exit, exists ? 126 : 127, 0, 0, 0);
}

static void start(char **argv, char **env) {
    program = checked(CALL(clone, SIGCHLD, 0, 0, 0));
    if (program) return;
    CALL(setpgid, 0, 0, 0, 0);
    CALL(rt_sigprocmask, SIG_UNBLOCK, &SIGNALS, 0, sizeof SIGNALS);
    become_program(argv, env);
}

// This process keeps the pipes as its own streams, because some programs log to /proc/1/fd/1.
static void open_pipes(void) {
    engine = checked(CALL(fcntl, STDOUT_FILENO, F_DUPFD_CLOEXEC, 3, 0));
    for (int side = 0; side < 2; side++) {
        int ends[2];
        checked(CALL(pipe2, ends, O_CLOEXEC, 0, 0));
        CALL(dup3, ends[1], STDOUT_FILENO + side, 0, 0);
        CALL(fcntl, ends[0], F_SETFL, O_NONBLOCK, 0);
        sources[side].fd = ends[0];
    }
}

// Sends all that the next stream's pipe holds, and returns whether it held anything.
static bool send_frame(void) {
    static struct {
        uint32_t length;
        char bytes[1 << 20];
    } frame;
    static int side;
    if (!engine) return false;
    long count = CALL(read, sources[side].fd, frame.bytes, sizeof frame.bytes, 0);
    side = 1 - side;
    frame.length = count > 0 ? count : 0;
    for (char *at = (char *)&frame, *end = frame.bytes + frame.length; at < end; at += count) {
        count = CALL(write, engine, at, end - at, 0);
        if (count < 0) CALL(exit, 125, 0, 0, 0);
    }
    return frame.length > 0;
}

// Returns whether the container may end.
static bool handle_signals(void) {
    struct signalfd_siginfo received;
    long ended = 0;
    while (CALL(read, sources[2].fd, &received, sizeof received, 0) > 0) {
        // The worker sends SIGHUP first, unlike an engine that shuts down. A sender outside the container has no id.
        if (received.ssi_signo == SIGTERM && !received.ssi_pid && !is_stopping) {
            is_interrupted = true;
            // SIGKILL may follow, so the report cannot wait for the exit.
            CALL(write, engine_errors, INTERRUPTED, sizeof INTERRUPTED - 1, 0);
        }
        is_stopping |= received.ssi_signo != SIGCHLD;
        // Only for the first process does -1 mean exactly the other processes of the container.
        if (received.ssi_signo == SIGTERM) CALL(kill, CALL(getpid, 0, 0, 0, 0) == 1 ? -1 : -program, SIGTERM, 0, 0);
        for (int how; (ended = CALL(wait4, -1, &how, WNOHANG, 0)) > 0;)
            if (ended == program) status = WIFEXITED(how) ? WEXITSTATUS(how) : 128 + WTERMSIG(how);
    }
    return status >= 0 && (!is_stopping || ended == -ECHILD);
}

int main(int argc, char **argv) {
    if (argv[1][0] == 'e') become_program(argv + 2, argv + argc + 1);
    CALL(rt_sigprocmask, SIG_BLOCK, &SIGNALS, 0, sizeof SIGNALS);
    sources[2].fd = checked(CALL(signalfd4, -1, &SIGNALS, sizeof SIGNALS, SFD_CLOEXEC | SFD_NONBLOCK));
    engine_errors = checked(CALL(fcntl, STDERR_FILENO, F_DUPFD_CLOEXEC, 3, 0));
    if (argv[1][0] == 'f') open_pipes();
    else CALL(dup3, STDOUT_FILENO, STDERR_FILENO, 0, 0);
    start(argv + 2, argv + argc + 1);
    while (!handle_signals())
        if (!send_frame()) CALL(ppoll, sources, 3, 0, 0);
    // The worker logs a frame only when the next one has arrived.
    for (int count = 0; count < 3; count++) send_frame();
    // Many programs exit with 0 on SIGTERM, although their work is not done.
    if (is_interrupted && !status) status = 128 + SIGTERM;
    return CALL(exit, status, 0, 0, 0);
}
