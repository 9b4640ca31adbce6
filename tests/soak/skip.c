/*
 * skip: an LD_PRELOAD library that lets time pass for one process, on all of its clocks.
 *
 *   SKIP_FILE  a mapped file of 8 bytes: the seconds that have been skipped (native endian).
 *
 * Rust code reads some clocks straight from the vDSO, so the library patches the vDSO's entry point
 * instead of replacing libc's function. x86-64 only.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *skipped;

static int skipped_gettime(clockid_t clock, struct timespec *time) {
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_BOOTTIME || clock == CLOCK_REALTIME || clock == CLOCK_MONOTONIC)
        time->tv_sec += *skipped;
    return result;
}

__attribute__((constructor)) static void install(void) {
    int file = open(getenv("SKIP_FILE"), O_RDONLY), memory = open("/proc/self/mem", O_RDWR);
    skipped = mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, file, 0);
    void *entry = dlsym(dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD), "__vdso_clock_gettime");
    /* movabs rax, target; jmp rax */
    unsigned char jump[12] = {0x48, 0xb8, [10] = 0xff, 0xe0};
    void *target = skipped_gettime;
    memcpy(jump + 2, &target, sizeof target);
    if (skipped == MAP_FAILED || !entry ||
        pwrite(memory, jump, sizeof jump, (off_t)entry) != sizeof jump) {
        perror("skip: failed to patch the clock");
        abort();
    }
    close(file);
    close(memory);
}
