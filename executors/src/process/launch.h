// What the static programs `container/init.c` and `pod/launcher.c` share: they start a program, and relay its streams.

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

// The pipes of the two streams, the signals, and one more for the program's own use.
static struct pollfd sources[4] = {{-1, POLLIN, 0}, {-1, POLLIN, 0}, {-1, POLLIN, 0}, {-1, POLLIN, 0}};
static long relay;

// Exits, because the frames have no reader any more.
static void lose_relay(void);

static long length_of(const char *text) {
    long length = 0;
    while (text[length]) length++;
    return length;
}

static void print(const char *text) {
    CALL(write, STDERR_FILENO, text, length_of(text), 0);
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

static void execute_or_exit(char **argv, char **env) {
    char *name = argv[0];
    bool exists = search_and_execute(name, argv, env);
    print(name);
    print(exists ? ": cannot be executed: check its permissions\n" : ": not found: add it to the image\n");
    CALL(exit, exists ? 126 : 127, 0, 0, 0);
}

static int exit_code(int how) {
    return WIFEXITED(how) ? WEXITSTATUS(how) : 128 + WTERMSIG(how);
}

static bool write_all(long target, const void *bytes, long length) {
    for (long count; length > 0; bytes = (const char *)bytes + count, length -= count)
        if ((count = CALL(write, target, bytes, length, 0)) < 0) return false;
    return true;
}

// Replaces both streams with pipes, whose frames go to `target`.
static void open_pipes(long target) {
    relay = target;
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
    if (!relay) return false;
    long count = CALL(read, sources[side].fd, frame.bytes, sizeof frame.bytes, 0);
    side = 1 - side;
    frame.length = count > 0 ? count : 0;
    if (!write_all(relay, &frame, sizeof frame.length + frame.length)) lose_relay();
    return frame.length > 0;
}

// The worker logs a frame only when the next one has arrived.
static void send_last_frames(void) {
    for (int count = 0; count < 3; count++) send_frame();
}
