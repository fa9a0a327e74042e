// The first process of a script's container. Arguments: merged|framed PROGRAM [ARGUMENT...]
// It reaps orphans, and exits with the program's status. After SIGHUP it also waits for all other processes.
// SIGTERM does the same, and is passed on to them. `process/relayed.rs` describes the frames.
// With `exec` as its first argument, it only restores the secrets of a service, and becomes the program.

#include "../process/launch.h"

static const uint64_t SIGNALS = 1 << (SIGHUP - 1) | 1 << (SIGTERM - 1) | 1 << (SIGCHLD - 1);
// `script.rs` looks for this line.
static const char INTERRUPTED[] = "orc: the container was stopped from outside\n";

static long engine_errors, program;
static int status = -1;
static bool is_stopping, is_interrupted;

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

static void become_program(char **argv, char **env) {
    restore_secrets(argv, env);
    execute_or_exit(argv, env);
}

static void lose_relay(void) {
    CALL(exit, 125, 0, 0, 0);
}

static void start(char **argv, char **env) {
    program = checked(CALL(clone, SIGCHLD, 0, 0, 0));
    if (program) return;
    CALL(setpgid, 0, 0, 0, 0);
    CALL(rt_sigprocmask, SIG_UNBLOCK, &SIGNALS, 0, sizeof SIGNALS);
    become_program(argv, env);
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
            if (ended == program) status = exit_code(how);
    }
    return status >= 0 && (!is_stopping || ended == -ECHILD);
}

int main(int argc, char **argv) {
    if (argv[1][0] == 'e') become_program(argv + 2, argv + argc + 1);
    CALL(rt_sigprocmask, SIG_BLOCK, &SIGNALS, 0, sizeof SIGNALS);
    sources[2].fd = checked(CALL(signalfd4, -1, &SIGNALS, sizeof SIGNALS, SFD_CLOEXEC | SFD_NONBLOCK));
    engine_errors = checked(CALL(fcntl, STDERR_FILENO, F_DUPFD_CLOEXEC, 3, 0));
    // This process keeps the pipes as its own streams, because some programs log to /proc/1/fd/1.
    if (argv[1][0] == 'f') open_pipes(checked(CALL(fcntl, STDOUT_FILENO, F_DUPFD_CLOEXEC, 3, 0)));
    else CALL(dup3, STDOUT_FILENO, STDERR_FILENO, 0, 0);
    start(argv + 2, argv + argc + 1);
    while (!handle_signals())
        if (!send_frame()) CALL(ppoll, sources, 3, 0, 0);
    send_last_frames();
    // Many programs exit with 0 on SIGTERM, although their work is not done.
    if (is_interrupted && !status) status = 128 + SIGTERM;
    return CALL(exit, status, 0, 0, 0);
}
