// A preloaded library that lets an unchanged bocage binary run under valgrind.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <link.h>
#include <spawn.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

// Valgrind unmaps the vDSO, but rustix asks the kernel for its address. An empty page there makes it use system calls.
__attribute__((constructor)) static void blank_vdso(void) {
    enum { GET_AUXV = 0x41555856 };
    ElfW(auxv_t) vector[64] = {0};
    prctl(GET_AUXV, vector, sizeof vector, 0L, 0L);
    for (ElfW(auxv_t) *entry = vector; entry->a_type != AT_NULL; entry++)
        if (entry->a_type == AT_SYSINFO_EHDR)
            mmap((void *)entry->a_un.a_val, 1, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
}

// Daemons start compilers, and runners start holders, by this link. Executing it would start valgrind's tool, whereas
// reading it yields the program.
static const char LINK[] = "/proc/self/exe";
static char program[PATH_MAX];

__attribute__((constructor)) static void find_program(void) {
    if (readlink(LINK, program, sizeof program - 1) < 0) strcpy(program, LINK);
}

static const char *resolve(const char *file) { return strcmp(file, LINK) ? file : program; }

int execvp(const char *file, char *const argv[]) { return execvpe(resolve(file), argv, environ); }

int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const argv[], char *const envp[]) {
    typeof(posix_spawnp) *next = dlsym(RTLD_NEXT, "posix_spawnp");
    return next(pid, resolve(file), actions, attributes, argv, envp);
}
