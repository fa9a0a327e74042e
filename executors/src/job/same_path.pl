# Mounts a folder in a new namespace, and becomes the program. Arguments: CALLS REPORT FROM TO DIR PROGRAM [ARGUMENT...]
# CALLS lists system calls as NAME=NUMBER. The file REPORT gets the reason of a failure, and REPORT.refused the last
# address that `sockets.pl` has refused.
use strict;

my ($calls, $report, $from, $to, $dir, @program) = @ARGV;
my %calls = split /[ =]/, $calls;
my ($unshare, $mount) = @calls{qw(unshare mount)};
my ($CLONE_NEWNS, $CLONE_NEWUSER, $MS_BIND, $MS_REC, $MS_SLAVE) = (0x20000, 0x10000000, 0x1000, 0x4000, 0x80000);
my ($user, $group, $root) = ($>, $) + 0, '/');
my $exit_code = 125;

sub fail {
    my $reason = "$_[0]: $!";
    print STDERR "$reason\n";
    if (open my $file, '>', $report) { syswrite $file, $reason }
    exit $exit_code;
}

# A user namespace disables sudo, so it is the second choice.
if (syscall($unshare, $CLONE_NEWNS) != 0) {
    syscall($unshare, $CLONE_NEWNS | $CLONE_NEWUSER) == 0 or fail 'no mount namespace can be made';
    for (['setgroups', 'deny'], ['uid_map', "$user $user 1"], ['gid_map', "$group $group 1"]) {
        my ($name, $content) = @$_;
        open my $file, '>', "/proc/self/$name" or fail "$name cannot be opened";
        syswrite $file, $content or fail "$name cannot be written";
    }
}
syscall($mount, 0, $root, 0, $MS_REC | $MS_SLAVE, 0) == 0 or fail 'the mounts cannot be made private';
guard_sockets(\%calls, $from, "$report.refused") or fail 'sockets cannot be guarded';
syscall($mount, $from, $to, 0, $MS_REC | $MS_BIND, 0) == 0 or fail "$from cannot be mounted";
$exit_code = 127;
chdir $dir or fail "$dir cannot be entered";
delete $ENV{PERL_BADLANG};
exec { $program[0] } @program or fail "$program[0] could not be started";
