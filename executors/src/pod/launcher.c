// Starts programs in a pod's container for the worker, which runs in another container. It needs nothing of the image.
//
// `serve SOCKET` is the first process of a script's container. It keeps one unused connection to the worker's socket,
// and forks a session as soon as the worker uses it. On each connection:
//
//   launcher  a length; the time at which it started, in 16 bytes; the container's variables
//   worker    a length; entries that begin with `a` (argument), `e` (variable), `d` (folder) or `m` (merge the streams)
//   worker    any byte, which sends SIGTERM to all processes of the session. The end of its stream kills them
//   session   frames, as `process/relayed.rs` describes; at last a length with the highest bit set, and the exit code
//
// Lengths have 32 bits, and each variable and entry ends with a zero byte. A session adopts the orphans of its program,
// and sends the exit code only when no process is left. In place of a request, the length 0 makes the launcher fail, so
// that the kubelet starts the container anew.
//
// The launcher exits with 0 when the worker has closed its socket, and the kernel then kills all other processes of the
// container. It outlives SIGTERM, because the kubelet sends that to all containers at once, while the worker drains.
//
// `mark FOLDER [SOCKET SECONDS PORT [CHECK...]]` is the hook after each start of a service's container, and records that
// start. With SOCKET, it leaves a process that locks FOLDER until CHECK succeeds, or else until PORT is open.
//
// `hold FOLDER...` is the hook of a gate, and holds up the next containers until each FOLDER is unlocked. The kubelet
// neither probes, reports nor stops the pod meanwhile, so a lock also ends when the worker has closed its socket.
//
// `wait SOCKET` is the hook before the stop of a service. It delays that stop until the worker has closed its socket.

#include "../process/launch.h"

#include <netinet/in.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>

// `launcher.rs` keeps a request within these limits.
enum { REQUEST_BYTES_MAX = 2 << 20, ENTRIES_MAX = 1 << 16 };
enum { PROCESSES_MAX = 1 << 16, KILL_ROUNDS_MAX = 1000, EXIT_FOR_RESTART = 75 };

// All signals are blocked, so that a script's `pkill` ends no session.
static const uint64_t ALL_SIGNALS = -1, NO_SIGNALS = 0;
static const uint32_t LAST_FRAME = 1u << 31;

static struct sockaddr_un worker_address = {.sun_family = AF_UNIX};
static long program;
static int status = -1;
static bool is_terminated;

static void pause_for(long milliseconds) {
    struct timespec time = {0, milliseconds * 1000000};
    CALL(ppoll, 0, 0, &time, 0);
}

static long number_in(const char *text) {
    long number = 0;
    while (*text >= '0' && *text <= '9') number = number * 10 + *text++ - '0';
    return number;
}

static bool read_all(long source, void *bytes, long length) {
    for (long count; length > 0; bytes = (char *)bytes + count, length -= count)
        if ((count = CALL(read, source, bytes, length, 0)) <= 0) return false;
    return true;
}

// Returns the socket, or an error negated.
static long connect_to(const void *address, long length) {
    long family = ((const struct sockaddr *)address)->sa_family;
    long connection = CALL(socket, family, SOCK_STREAM | SOCK_CLOEXEC, 0, 0);
    if (connection < 0) return connection;
    long error = CALL(connect, connection, address, length, 0);
    if (!error) return connection;
    CALL(close, connection, 0, 0, 0);
    return error;
}

// Consumes the signals and reaps. Returns whether a child is left.
static bool reap(void) {
    struct signalfd_siginfo received;
    while (CALL(read, sources[2].fd, &received, sizeof received, 0) > 0) is_terminated |= received.ssi_signo == SIGTERM;
    long ended;
    for (int how; (ended = CALL(wait4, -1, &how, WNOHANG, 0)) > 0;)
        if (ended == program) status = exit_code(how);
    return ended != -ECHILD;
}

// Returns 0 for a process that has ended. Its `stat` reads `PID (NAME) STATE PARENT …`, and NAME may have any character.
static long parent_of(long proc, const char *process) {
    static char text[128];
    long folder = CALL(openat, proc, process, O_RDONLY | O_CLOEXEC, 0);
    long file = CALL(openat, folder, "stat", O_RDONLY | O_CLOEXEC, 0);
    long at = CALL(read, file, text, sizeof text - 5, 0);
    CALL(close, file, 0, 0, 0);
    CALL(close, folder, 0, 0, 0);
    while (--at > 0)
        if (text[at] == ')') return number_in(text + at + 4);
    return 0;
}

// Lists all processes before the first signal, so that the cleanup which a script begins on SIGTERM gets none.
static void signal_descendants(int signal) {
    static struct {
        int id, parent;
    } found[PROCESSES_MAX];
    static _Alignas(8) char entries[4096];
    long count = 1, known = 1, proc = CALL(openat, AT_FDCWD, "/proc", O_RDONLY | O_CLOEXEC, 0);
    // An entry has its length at byte 16, and its name at byte 19.
    for (long length; (length = CALL(getdents64, proc, entries, sizeof entries, 0)) > 0;)
        for (char *entry = entries; entry < entries + length; entry += *(uint16_t *)(entry + 16))
            if (count < PROCESSES_MAX && (found[count].id = number_in(entry + 19)))
                found[count++].parent = parent_of(proc, entry + 19);
    CALL(close, proc, 0, 0, 0);
    // The descendants move to the front, each after its parent.
    found[0].id = CALL(getpid, 0, 0, 0, 0);
    for (long next = 0; next < known; next++)
        for (long at = known; at < count; at++)
            if (found[at].parent == found[next].id) {
                int child = found[at].id;
                found[at] = found[known];
                found[known++].id = child;
            }
    for (long at = 1; at < known; at++) CALL(kill, found[at].id, signal, 0, 0);
}

// A process may fork before it is killed, and one of another user cannot be killed at all.
static void kill_descendants(void) {
    for (int round = 0; round < KILL_ROUNDS_MAX && reap(); round++) {
        // This reaches a process that forks faster than /proc is read.
        if (round == 0) CALL(kill, -program, SIGKILL, 0, 0);
        signal_descendants(SIGKILL);
        pause_for(5);
    }
}

static void lose_relay(void) {
    kill_descendants();
    CALL(exit, 125, 0, 0, 0);
}

static void become_program(char **argv, char **env, const char *folder) {
    CALL(rt_sigprocmask, SIG_SETMASK, &NO_SIGNALS, 0, sizeof NO_SIGNALS);
    if (CALL(chdir, folder, 0, 0, 0) == 0) execute_or_exit(argv, env);
    print("the script cannot enter its `workdir`: check that the image has this folder\n");
    CALL(exit, 125, 0, 0, 0);
}

// Returns in a new process group that `kill_descendants` can empty, and in its parent. Only there is `program` set.
static void fork_program(void) {
    CALL(prctl, PR_SET_CHILD_SUBREAPER, 1, 0, 0);
    program = checked(CALL(clone, SIGCHLD, 0, 0, 0));
    CALL(setpgid, program, 0, 0, 0);
}

static void start_request(long worker, uint32_t length) {
    static char request[REQUEST_BYTES_MAX + 1], *argv[ENTRIES_MAX + 2], *env[ENTRIES_MAX + 1];
    if (length > REQUEST_BYTES_MAX || !read_all(worker, request, length)) CALL(exit, 125, 0, 0, 0);
    open_pipes(worker);
    const char *folder = "/";
    long argument_count = 0, variable_count = 0;
    for (char *entry = request; entry < request + length; entry += length_of(entry) + 1) {
        if (*entry == 'a' && argument_count < ENTRIES_MAX) argv[++argument_count] = entry + 1;
        if (*entry == 'e' && variable_count < ENTRIES_MAX) env[variable_count++] = entry + 1;
        if (*entry == 'd') folder = entry + 1;
        if (*entry == 'm') CALL(dup3, STDOUT_FILENO, STDERR_FILENO, 0, 0);
    }
    fork_program();
    if (!program) become_program(argv + 1, env, folder);
}

static void run_session(long worker, uint32_t length) {
    start_request(worker, length);
    bool is_stopping = false;
    for (;;) {
        bool has_children = reap();
        if (status >= 0 && !(is_stopping && has_children)) break;
        struct timespec now = {0, 0};
        if (CALL(ppoll, sources + 3, 1, &now, 0) > 0) {
            char order;
            if (!read_all(worker, &order, 1)) break;
            is_stopping = true;
            signal_descendants(SIGTERM);
        }
        if (!send_frame()) CALL(ppoll, sources, 4, 0, 0);
    }
    kill_descendants();
    send_last_frames();
    uint32_t last = LAST_FRAME | (status < 0 ? 128 + SIGKILL : status);
    write_all(worker, &last, sizeof last);
    CALL(exit, 0, 0, 0, 0);
}

static void greet(long worker, const struct timespec *started_at, char **env) {
    int64_t start[2] = {started_at->tv_sec, started_at->tv_nsec};
    uint32_t length = sizeof start;
    for (char **variable = env; *variable; variable++) length += length_of(*variable) + 1;
    write_all(worker, &length, sizeof length);
    write_all(worker, start, sizeof start);
    for (; *env; env++) write_all(worker, *env, length_of(*env) + 1);
}

static void set_worker_address(const char *path) {
    for (unsigned at = 0; path[at] && at < sizeof worker_address.sun_path - 1; at++)
        worker_address.sun_path[at] = path[at];
}

static long connect_to_worker(void) {
    return connect_to(&worker_address, sizeof worker_address);
}

static void serve(char **argv, char **env) {
    // A script's `pkill -9 -f serve` or `pkill -9 -f worker` would otherwise kill its own session.
    for (; *argv; argv++)
        for (char *at = *argv; *at; at++) *at = 0;
    struct timespec started_at;
    CALL(clock_gettime, CLOCK_MONOTONIC, &started_at, 0, 0);
    for (;;) {
        reap();
        long worker = connect_to_worker();
        if (worker < 0) {
            if (is_terminated || worker == -ECONNREFUSED) return;
            pause_for(25);
            continue;
        }
        greet(worker, &started_at, env);
        sources[3].fd = worker;
        for (sources[3].revents = 0; !sources[3].revents; reap()) CALL(ppoll, sources + 2, 2, 0, 0);
        uint32_t length;
        if (read_all(worker, &length, sizeof length)) {
            if (!length) CALL(exit, EXIT_FOR_RESTART, 0, 0, 0);
            if (CALL(clone, SIGCHLD, 0, 0, 0) == 0) run_session(worker, length);
        }
        CALL(close, worker, 0, 0, 0);
    }
}

static bool is_ready(long port, char **check, char **env) {
    if (*check) {
        int how = 0;
        long child = checked(CALL(clone, SIGCHLD, 0, 0, 0));
        if (!child) become_program(check, env, ".");
        return CALL(wait4, child, &how, 0, 0) == child && how == 0;
    }
    static struct sockaddr_in address = {.sin_family = AF_INET};
    unsigned char *number = (unsigned char *)&address.sin_port, *host = (unsigned char *)&address.sin_addr;
    number[0] = port >> 8, number[1] = port, host[0] = 127, host[3] = 1;
    return !port || connect_to(&address, sizeof address) >= 0;
}

static void append(long folder, const char *name, const char *text) {
    write_all(CALL(openat, folder, name, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644), text, length_of(text));
}

// The worker may not have opened its socket yet.
static bool is_worker_gone(void) {
    if (sources[3].fd < 0) sources[3].fd = connect_to_worker();
    struct timespec now = {0, 0};
    return sources[3].fd == -ECONNREFUSED || CALL(ppoll, sources + 3, 1, &now, 0) > 0;
}

// Returns only in a new process. The container runtime waits until the streams of a hook are closed.
static void detach(void) {
    if (CALL(clone, SIGCHLD, 0, 0, 0)) CALL(exit, 0, 0, 0, 0);
    CALL(setsid, 0, 0, 0, 0);
    long nothing = CALL(openat, AT_FDCWD, "/dev/null", O_RDWR | O_CLOEXEC, 0);
    for (long stream = STDIN_FILENO; stream <= STDERR_FILENO; stream++) CALL(dup3, nothing, stream, 0, 0);
}

// It always succeeds, because the kubelet would kill the service otherwise.
static void mark(char **argv, char **env) {
    long folder = CALL(openat, AT_FDCWD, argv[0], O_RDONLY | O_CLOEXEC, 0);
    CALL(unlinkat, folder, "code", 0, 0);
    CALL(unlinkat, folder, "output", 0, 0);
    // The worker would wait for a probe that cannot begin.
    if (CALL(faccessat, AT_FDCWD, "/bin/sh", X_OK, 0) < 0) {
        append(folder, "code", "127");
        append(folder, "output", "the image has no /bin/sh");
    }
    append(folder, "starts", "\n");
    if (!argv[1]) return;
    CALL(flock, folder, LOCK_SH, 0, 0);
    detach();
    fork_program();
    if (!program) {
        while (!is_ready(number_in(argv[3]), argv + 4, env)) pause_for(200);
        return;
    }
    set_worker_address(argv[1]);
    for (long seconds = number_in(argv[2]); seconds > 0 && status < 0 && !is_worker_gone(); seconds--) {
        // The system call subtracts the time that it has waited.
        struct timespec left = {1, 0};
        while (status < 0 && CALL(ppoll, sources + 2, 1, &left, 0) > 0) reap();
    }
    kill_descendants();
}

static void hold(char **folders) {
    for (; *folders; folders++) {
        long folder = CALL(openat, AT_FDCWD, *folders, O_RDONLY | O_CLOEXEC, 0);
        CALL(flock, folder, LOCK_EX, 0, 0);
        CALL(close, folder, 0, 0, 0);
    }
}

int main(int argc, char **argv) {
    if (argc < 3) return CALL(exit, 2, 0, 0, 0);
    CALL(rt_sigprocmask, SIG_BLOCK, &ALL_SIGNALS, 0, sizeof ALL_SIGNALS);
    sources[2].fd = checked(CALL(signalfd4, -1, &ALL_SIGNALS, sizeof ALL_SIGNALS, SFD_CLOEXEC | SFD_NONBLOCK));
    char mode = argv[1][0];
    if (mode == 'm') mark(argv + 2, argv + argc + 1);
    else if (mode == 'h') hold(argv + 2);
    else set_worker_address(argv[2]);
    if (mode == 's') serve(argv + 1, argv + argc + 1);
    char unsent;
    if (mode == 'w') read_all(connect_to_worker(), &unsent, 1);
    return CALL(exit, 0, 0, 0, 0);
}
