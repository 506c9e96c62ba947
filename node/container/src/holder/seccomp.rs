//! The system calls that containers may make, in the machine's native ABI only.
//!
//! Left out: namespaces, mounts, modules, keyrings, `bpf`, `perf_event_open`, `userfaultfd`, `io_uring`, file handles,
//! and all socket families but four. The runtime skips names that an architecture lacks.

use serde_json::{Value, json};

use crate::host::privilege::Mode;

const FILES: &str = "access cachestat chdir chmod chroot close close_range copy_file_range creat dup dup2 dup3 \
    faccessat faccessat2 fadvise64 fallocate fchdir fchmod fchmodat fchmodat2 fcntl fdatasync fgetxattr flistxattr \
    flock fremovexattr fsetxattr fstat fstatfs fsync ftruncate futimesat getcwd getdents getdents64 getxattr ioctl \
    lgetxattr link linkat listxattr llistxattr lremovexattr lseek lsetxattr lstat mkdir mkdirat mknod mknodat \
    newfstatat open openat openat2 pipe pipe2 pread64 preadv preadv2 pwrite64 pwritev pwritev2 read readahead readlink \
    readlinkat readv removexattr rename renameat renameat2 rmdir sendfile setxattr splice stat statfs statx symlink \
    symlinkat sync sync_file_range syncfs tee truncate umask unlink unlinkat utime utimensat utimes write writev";
const EVENTS: &str = "epoll_create epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 epoll_wait eventfd eventfd2 futex \
    futex_requeue futex_wait futex_waitv futex_wake inotify_add_watch inotify_init inotify_init1 inotify_rm_watch \
    io_cancel io_destroy io_getevents io_pgetevents io_setup io_submit poll ppoll pselect6 select";
const MEMORY: &str = "brk get_mempolicy madvise map_shadow_stack membarrier memfd_create mincore mlock mlock2 mlockall \
    mmap mprotect mremap mseal msync munlock munlockall munmap pkey_alloc pkey_free pkey_mprotect riscv_flush_icache";
const PROCESSES: &str = "arch_prctl capget capset execve execveat exit exit_group fork get_robust_list getcpu getegid \
    geteuid getgid getgroups getpgid getpgrp getpid getppid getpriority getrandom getresgid getresuid getrlimit \
    getrusage getsid gettid getuid ioprio_get ioprio_set landlock_add_rule landlock_create_ruleset \
    landlock_restrict_self pidfd_open prctl prlimit64 process_vm_readv process_vm_writev ptrace rseq \
    sched_get_priority_max sched_get_priority_min sched_getaffinity sched_getattr sched_getparam sched_getscheduler \
    sched_rr_get_interval sched_setaffinity sched_setattr sched_setparam sched_setscheduler sched_yield seccomp \
    set_robust_list set_tid_address setpgid setpriority setrlimit setsid sysinfo uname vfork wait4 waitid";
const SIGNALS_AND_TIME: &str = "adjtimex alarm clock_adjtime clock_getres clock_gettime clock_nanosleep getitimer \
    gettimeofday kill nanosleep pause pidfd_send_signal restart_syscall rt_sigaction rt_sigpending rt_sigprocmask \
    rt_sigqueueinfo rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_tgsigqueueinfo setitimer sigaltstack signalfd \
    signalfd4 tgkill time timer_create timer_delete timer_getoverrun timer_gettime timer_settime timerfd_create \
    timerfd_gettime timerfd_settime times tkill";
const COMMUNICATION: &str = "accept accept4 bind connect getpeername getsockname getsockopt listen mq_getsetattr \
    mq_notify mq_open mq_timedreceive mq_timedsend mq_unlink msgctl msgget msgrcv msgsnd recvfrom recvmmsg recvmsg \
    semctl semget semop semtimedop sendmmsg sendmsg sendto setsockopt shmat shmctl shmdt shmget shutdown";
const IDENTITY: &str = "chown fchown fchownat lchown setfsgid setfsuid setgid setgroups setregid setresgid setresuid \
    setreuid setuid";

const NAMESPACES: i32 = libc::CLONE_NEWCGROUP
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWNS
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWUTS;

pub(super) fn profile(mode: Mode) -> Value {
    let names = |names: &str| names.split(' ').collect::<Value>();
    let allow = |calls| json!({ "names": names(calls), "action": "SCMP_ACT_ALLOW" });
    let answer = |calls, errno: i32| json!({ "names": names(calls), "action": "SCMP_ACT_ERRNO", "errnoRet": errno });
    let allow_if = |calls, mask: i32, value: i32| {
        let (mask, value) = (mask.cast_unsigned(), value.cast_unsigned());
        let first = json!({ "index": 0, "op": "SCMP_CMP_MASKED_EQ", "value": mask, "valueTwo": value });
        json!({ "names": names(calls), "action": "SCMP_ACT_ALLOW", "args": [first] })
    };
    let mut rules = [FILES, EVENTS, MEMORY, PROCESSES, SIGNALS_AND_TIME, COMMUNICATION].map(allow).to_vec();
    // With one id these calls could only fail. Reporting success lets images such as nginx run.
    rules.push(if mode == Mode::SingleId { answer(IDENTITY, 0) } else { allow(IDENTITY) });
    rules.push(allow_if("clone", NAMESPACES, 0));
    // A filter cannot read the flags of `clone3`. On ENOSYS libraries fall back to older calls.
    rules.push(answer("clone3 io_uring_setup vmsplice", libc::ENOSYS));
    let families = [libc::AF_UNIX, libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK];
    rules.extend(families.map(|family| allow_if("socket socketpair", -1, family)));
    // Setting the default, and querying.
    rules.extend([0, -1].map(|persona| allow_if("personality", -1, persona)));
    json!({ "defaultAction": "SCMP_ACT_ERRNO", "syscalls": rules })
}
