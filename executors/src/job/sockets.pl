# Refuses a job's connections to the servers of other jobs at the same path. See decision 062.
#
# A seccomp filter holds each `listen` and `connect` until a guard process has answered. For each address, a job has a
# file in its folder `.sockets`: the lines name its listeners, and the time is that of its last call.
use strict;

# These are the numbers of Linux.
my ($AF_UNIX, $AF_INET, $AF_INET6, $SOCK_DGRAM, $SOL_SOCKET, $SO_TYPE) = (1, 2, 10, 2, 1, 3);
my ($EPERM, $ECONNREFUSED, $LOCK_SH, $LOCK_EX, $POLLIN) = (1, 111, 1, 2, 1);
my ($PIDFD_OPEN, $PIDFD_GETFD, $NOTIF_RECV, $NOTIF_SEND) = (434, 438, 0xc0502100, 0xc0182101);
my ($numbers, $own_job, $report_file);

# `$calls` has the numbers of system calls. Call this before `$folder` covers its parent. Sets `$!` on failure.
sub guard_sockets {
    my ($calls, $folder, $report) = @_;
    my ($all_jobs, $job) = $folder =~ m{(.*/)(.*)}s;
    ($numbers, $own_job, $report_file) = ($calls, $job, $report);
    socketpair my $to_guard, my $to_program, $AF_UNIX, 1, 0 or return;
    my ($program, $child) = ($$ + 0, fork // return);
    if (!$child) {
        # A program that waits for all its children must not wait for the guard.
        exit if fork // 1;
        close $_ for $to_guard, *STDIN, *STDOUT, *STDERR;
        # The guard also answers while the program shuts down.
        local @SIG{qw(HUP INT QUIT TERM USR1 USR2)} = ('IGNORE') x 6;
        local $0 = 'orc-socket-guard';
        sysread $to_program, my $descriptor, 16 or exit;
        my $requests = chdir($all_jobs) && file_of($program, $descriptor);
        syswrite $to_program, $requests ? 0 : $! + 0;
        answer_all($requests) if $requests;
        exit;
    }
    close $to_program;
    waitpid $child, 0;
    syswrite $to_guard, install_filter() // return;
    sysread $to_guard, my $error, 16 or return;
    $! = $error;
    return !$error;
}

sub install_filter {
    my ($LOAD, $JUMP_IF, $RETURN, $NOTIFY, $ALLOW) = (0x20, 0x15, 6, 0x7fc00000, 0x7fff0000);
    my ($SET_MODE_FILTER, $SPEC_ALLOW, $NEW_LISTENER, $WAIT_KILLABLE) = (1, 4, 8, 32);
    my $code = pack '(S C C L)*',
        $LOAD, 0, 0, 4,
        $JUMP_IF, 0, 3, $numbers->{arch},
        $LOAD, 0, 0, 0,
        $JUMP_IF, 2, 0, $numbers->{listen},
        $JUMP_IF, 1, 0, $numbers->{connect},
        $RETURN, 0, 0, $ALLOW,
        $RETURN, 0, 0, $NOTIFY;
    my $filter = pack 'S x6 P', length($code) / 8, $code;
    # The first flag needs Linux 5.19.
    for my $wait ($WAIT_KILLABLE, 0) {
        my $descriptor = syscall $numbers->{seccomp}, $SET_MODE_FILTER, $SPEC_ALLOW | $NEW_LISTENER | $wait, $filter;
        return $descriptor if $descriptor >= 0;
    }
    return;
}

# Returns once no process has the filter.
sub answer_all {
    my ($requests) = @_;
    my $poll = pack 'i s s', fileno $requests, $POLLIN, 0;
    while (syscall($numbers->{ppoll}, $poll, 1, 0, 0, 0) > 0 && unpack('x6 s', $poll) & $POLLIN) {
        ioctl $requests, $NOTIF_RECV, my $request = "\0" x 80 or next;
        my ($id, $thread, $call, @arguments) = unpack 'Q L x4 l x12 l x4 Q l', $request;
        my $check = $call == $numbers->{listen} ? \&record_listener : \&may_connect;
        my $error = $check->($thread, @arguments) ? 0 : $! + 0 || $EPERM;
        ioctl $requests, $NOTIF_SEND, my $response = pack 'Q q l L', $id, 0, -$error, !$error;
    }
    return;
}

sub record_listener {
    my ($thread, $descriptor, $backlog) = @_;
    my $socket = file_of($thread, $descriptor) or return;
    my $address = address_of($thread, getsockname($socket) // return) or return 1;
    if ($address->{name} eq 'port 0') {
        listen $socket, $backlog or return;
        $address = address_of($thread, getsockname $socket);
    }
    my $record = open_record($address->{key}) or return;
    # The kernel lists a TCP socket only once it listens, so readers wait until then.
    flock $record, $LOCK_EX;
    syswrite $record, join(' ', (stat $socket)[1], unpack 'H*', $address->{host}) . "\n" or return;
    # A call that another guard has just allowed must end first.
    sleep 1 if grep { time - (stat)[9] <= 1 } records_of_others($address->{name});
    return listen $socket, $backlog;
}

sub may_connect {
    my ($thread, $descriptor, $pointer, $length) = @_;
    return 1 if $length < 2 || $length > 128;
    my $address = address_of($thread, memory_of($thread, $pointer, $length) // return) or return 1;
    return 1 if !is_local($address->{host});
    utime undef, undef, $_ for open_record($address->{name});
    my @listeners = map { listeners_in($_, $address->{host}) } records_of_others($address->{key});
    return 1 if !@listeners || !is_any_open($thread, $address, @listeners);
    my $socket = file_of($thread, $descriptor) or return;
    return 1 if unpack('i', getsockopt $socket, $SOL_SOCKET, $SO_TYPE) == $SOCK_DGRAM;
    if (open my $report, '>', $report_file) { syswrite $report, $address->{name} }
    $! = $ECONNREFUSED;
    return;
}

# All names of one address have the same `key`. An empty `host` matches every host of the machine.
sub address_of {
    my ($thread, $bytes) = @_;
    my ($family, $rest) = unpack 'S a108', $bytes;
    if ($family == $AF_INET || $family == $AF_INET6) {
        my ($port, $host) = unpack $family == $AF_INET ? 'n a4' : 'n x4 a16', pack 'a22', $rest;
        $host =~ s/\A\0{10}\xff\xff//;
        $host =~ s/\A\0+\z//;
        return { name => "port $port", key => "port $port", host => $host, is_port => 1 };
    }
    return if $family != $AF_UNIX;
    return { name => 'socket ' . $rest =~ tr/\0/@/r, key => $rest, host => '' } if $rest =~ /\A\0/;
    my $path = unpack 'Z*', $rest;
    my $seen = $path =~ m{\A/(?:proc/self|dev)/(fd/.*)}s ? $1 : $path =~ m{\A/} ? "root$path" : "cwd/$path";
    my $file = join ' ', (stat "/proc/$thread/$seen")[0, 1];
    return { name => "socket $path", key => $file || "missing $own_job", host => '' };
}

sub is_local {
    my ($host) = @_;
    return 1 if $host eq '';
    my ($family, $layout) = length $host == 4 ? ($AF_INET, 'S x2 a4 x8') : ($AF_INET6, 'S x6 a16 x4');
    socket my $probe, $family, $SOCK_DGRAM, 0 or return 1;
    return bind $probe, pack $layout, $family, $host;
}

sub record_path { my ($job, $key) = @_; return "$job/.sockets/" . unpack 'H*', $key }

sub open_record {
    my ($key) = @_;
    mkdir "$own_job/.sockets";
    open my $record, '>>', record_path($own_job, $key) or return;
    return $record;
}

sub records_of_others {
    my ($key) = @_;
    opendir my $jobs, '.' or return;
    return grep { -e } map { record_path($_, $key) } grep { $_ ne $own_job } readdir $jobs;
}

# Returns the inodes of the sockets.
sub listeners_in {
    my ($path, $host) = @_;
    open my $record, '<', $path or return;
    flock $record, $LOCK_SH;
    return map { $_->[0] } grep { $host eq '' || @$_ == 1 || $_->[1] eq unpack 'H*', $host } map { [split] } <$record>;
}

sub is_any_open {
    my ($thread, $address, @inodes) = @_;
    my %is_wanted = map { $_ => 1 } @inodes;
    my ($column, @tables) = $address->{is_port} ? (9, "$thread/net/tcp", "$thread/net/tcp6") : (6, 'self/net/unix');
    for my $name (@tables) {
        open my $table, '<', "/proc/$name" or next;
        return 1 if grep { $is_wanted{ (split)[$column] } } <$table>;
    }
    return;
}

sub file_of {
    my ($thread, $descriptor) = @_;
    open my $status, '<', "/proc/$thread/status" or return;
    my ($id) = map { /^Tgid:\s*(\d+)/ } <$status>;
    my $process = handle_of(syscall $PIDFD_OPEN, $id + 0, 0) or return;
    return handle_of(syscall $PIDFD_GETFD, fileno $process, $descriptor + 0, 0);
}

sub handle_of {
    my ($descriptor) = @_;
    return if $descriptor < 0;
    open my $handle, '<&=', $descriptor or return;
    return $handle;
}

sub memory_of {
    my ($thread, $pointer, $length) = @_;
    # The kernel writes to this string, so it must not share its buffer.
    vec(my $bytes, $length - 1, 8) = 0;
    my ($local, $remote) = (pack('P Q', $bytes, $length), pack 'Q Q', $pointer, $length);
    return syscall($numbers->{process_vm_readv}, $thread + 0, $local, 1, $remote, 1, 0) > 0 ? $bytes : undef;
}
