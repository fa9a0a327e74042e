# Becomes bubblewrap, with the files that it reads from descriptors. Arguments: CGROUP FILTER BWRAP [ARGUMENT...]
# CGROUP is empty, or the control group to enter. FILTER is empty, or a seccomp filter in hexadecimal digits.
use strict;

my ($cgroup, $filter, $bwrap, @arguments) = @ARGV;
my @pipes;
# Descriptors up to this number stay open in the next program.
local $^F = 1 << 20;

sub descriptor {
    my ($bytes) = @_;
    pipe my $reader, my $writer or die "no pipe for the sandbox: $!\n";
    syswrite $writer, $bytes;
    push @pipes, $reader;
    return fileno $reader;
}

if ($cgroup) {
    open my $members, '>', "$cgroup/cgroup.procs" or die "$cgroup cannot be opened: $!\n";
    syswrite $members, $$ or die "the sandbox cannot enter $cgroup: $!\n";
    close $members;
}
# Java and ssh take the home from the account, not from HOME.
my ($name, $group) = (scalar getpwuid($>) // 'orc', $) + 0);
my $accounts = "${name}:x:$>:${group}::/home/orc:/bin/sh\n";
$accounts .= "root:x:0:0::/root:/bin/sh\n" if $>;
$accounts .= "nobody:x:65534:65534::/nonexistent:/bin/false\n";
unshift @arguments, '--file', descriptor($accounts), '/etc/passwd';
unshift @arguments, '--seccomp', descriptor(pack 'H*', $filter) if $filter;
exec $bwrap, @arguments or die "$bwrap could not be started: $!\n";
