/*
 * Lets User Mode Linux run on a processor with AMX. scripts/kernel-vm compiles this library and preloads it.
 *
 * User Mode Linux 6.1 and 6.12 restore the floating-point registers of a process from a buffer of a fixed size, which
 * has no room for the registers of AMX. The host accepts only a whole XSAVE area (xstateregs_set in
 * arch/x86/kernel/fpu/regset.c), so the first process dies with "ptrace set fp regs failed, errno = 14".
 *
 * This library pads the buffer with zeros. That loses nothing, because a process can use AMX only after it has asked
 * the host for permission, and the system calls of these processes do not reach the host.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/types.h>
#include <sys/uio.h>

static long (*real_ptrace)(int request, pid_t pid, void *address, void *data);

/* The host reads only as much as its XSAVE area holds. One buffer is enough, because these kernels have one CPU. */
static char padded[64 * 1024];

__attribute__((constructor)) static void find_real_ptrace(void)
{
    real_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, pid_t pid, void *address, void *data)
{
    if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE)
        return real_ptrace(request, pid, address, data);

    const struct iovec *given = data;
    struct iovec whole = {.iov_base = padded, .iov_len = sizeof padded};
    memcpy(padded, given->iov_base, given->iov_len);
    return real_ptrace(request, pid, address, &whole);
}
