# The first process of a sandbox. Arguments: FOLDER PORTS PROGRAM [ARGUMENT...]
# FOLDER is empty in a container, whose engine sets the working directory and signals each process.
# PORTS lists the local ports that lead to the worker's proxy. PORT=HOST:PORT leads through it to that server.
# PORT=service leads to a service in another sandbox, which has PORT=own.
use strict;

# These are the numbers of Linux. Loading the module Socket would take longer than all the rest.
my ($AF_UNIX, $AF_INET, $AF_INET6, $SOCK_STREAM, $IPPROTO_TCP, $TCP_NODELAY) = (1, 2, 10, 1, 6, 1);
my ($folder, $ports, @program) = @ARGV;
my ($program, $is_stopping);

sub fail {
    my ($status, $message) = @_;
    print STDERR "$message\n";
    exit $status;
}

sub copy {
    my ($from, $to) = @_;
    while (sysread $from, my $bytes, 65536) {
        substr $bytes, 0, syswrite($to, $bytes) // exit, '' while length $bytes;
    }
    shutdown $to, 1;
    exit;
}

sub unix_address { my ($path) = @_; return pack 'S Z108', $AF_UNIX, $path }
sub local_address { my ($port) = @_; return pack 'S n C4 x8', $AF_INET, $port, 127, 0, 0, 1 }

# Connects to the first address that answers.
sub dial {
    my @addresses = @_;
    for my $address (@addresses) {
        socket my $socket, unpack('S', $address), $SOCK_STREAM, 0 or next;
        return $socket if connect $socket, $address;
    }
    return;
}

sub relay {
    my ($client, $server, @targets) = @_;
    my $target = dial(@targets) or exit;
    setsockopt $_, $IPPROTO_TCP, $TCP_NODELAY, 1 for $client, $target;
    if ($server =~ /:/) {
        syswrite $target, "CONNECT $server HTTP/1.1\r\nHost: $server\r\n\r\n";
        my $head = '';
        sysread $target, $head, 1, length $head or exit until $head =~ /\r\n\r\n/;
        $head =~ m{^HTTP/\S+ 200} or exit;
    }
    return (fork // exit) ? copy($client, $target) : copy($target, $client);
}

sub pause {
    return select undef, undef, undef, 0.05;    ## no critic (ProhibitSleepViaSelect): perl-base lacks Time::HiRes.
}

# Returns the id of a new process group. The port is open by then, so the program cannot be too early.
sub forward {
    my ($port, $server) = @_;
    my ($listener, $shared) = (undef, "/run/orc/ports/$port");
    my ($address, @targets) = $server eq 'own'
        ? (unix_address("$shared/socket"), local_address($port), pack('S n x19 C x4', $AF_INET6, $port, 1))
        : (local_address($port), unix_address($server eq 'service' ? "$shared/socket" : '/run/orc/exit'));
    socket $listener, unpack('S', $address), $SOCK_STREAM, 0 and bind $listener, $address and listen $listener, 1024
        or fail(125, "the sandbox cannot open its port $port: $!");
    my $pid = fork // fail(125, "the sandbox cannot start a process: $!");
    setpgrp $pid, $pid;
    return $pid if $pid;
    # A program may need the network while it stops.
    local @SIG{qw(TERM INT CHLD)} = ('IGNORE') x 3;
    close $_ for *STDIN, *STDOUT, *STDERR;
    # Early connections wait in the socket's backlog until the service listens.
    if ($server eq 'own') {
        pause() until dial(@targets);
        mkdir "$shared/open";
    }
    while (accept(my $client, $listener)) {
        relay($client, $server, @targets) unless fork // 1;
    }
    exit;
}

sub has_process_outside {
    my @groups = @_;
    opendir my $processes, '/proc' or return 0;
    for my $pid (grep { $_ > 1 && $_ != $$ } readdir $processes) {
        open my $file, '<', "/proc/$pid/stat" or next;
        my ($state, $group) = <$file> =~ /.*\) (\S) \d+ (\d+)/;
        close $file;
        return 1 if $state =~ /[^ZX]/ && !grep { $_ == $group } @groups;
    }
    return 0;
}

sub start {
    setpgrp;
    local @SIG{qw(TERM INT)} = ('DEFAULT') x 2;
    exit 143 if $is_stopping;
    # The step's variables have a prefix until here, so that LD_PRELOAD and the like cannot act on bubblewrap.
    local %ENV = $folder ? map { /^ORC_INSIDE_(.+)/s ? ($1, $ENV{$_}) : () } keys %ENV : %ENV;
    chdir($folder || '.') or fail(125, "there is no folder $folder in the sandbox: correct `workdir`");
    my $advice = $folder ? 'Give its folder to `orc worker --sandbox-read`' : 'Add it to the image';
    exec { $program[0] } @program or fail(127, "$program[0] could not be started in the sandbox: $!. $advice");
    return;
}

# For the first process, -1 means exactly the other processes of the sandbox.
local $SIG{TERM} = sub { $is_stopping = 1; kill 'TERM', -1 if $folder && $$ == 1 };
local $SIG{INT} = sub { $program ? kill('-INT', $program) : ($is_stopping = 1) };
my @forwarders = map { forward(split /=/) } split ' ', $ports;
$program = fork // fail(125, "the sandbox cannot start a process: $!");
start() unless $program;
close STDIN;

my $ended;
$ended = wait until $ended == $program || $ended < 0;
my $status = $? & 127 ? 128 + ($? & 127) : $? >> 8;
# The kernel kills all processes when the first one exits, but after SIGTERM they have the step's grace.
# In a container, the first one is the parent, but the others still need the forwarders.
pause() while $is_stopping && ($folder ? $$ : getppid) == 1 && has_process_outside(@forwarders);
kill '-KILL', @forwarders;
exit $status;
