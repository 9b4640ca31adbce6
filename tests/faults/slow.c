/*
 * slow: an LD_PRELOAD library that delays fsync and sends connections through a test's proxies.
 *
 *   SLOW_SYNC_FILE  a file of 8 bytes: the delay of each fsync in milliseconds (native endian). It
 *                   is mapped and read while a call waits, so lowering it releases a hung call.
 *   SLOW_PORTS      "FROM:TO FROM:TO ...": IPv4 connections to port FROM go to port TO instead.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <netinet/in.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *delay_ms;
static uint16_t redirected[UINT16_MAX + 1];

__attribute__((constructor)) static void configure(void) {
    const char *path = getenv("SLOW_SYNC_FILE"), *ports = getenv("SLOW_PORTS");
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *page = fd < 0 ? MAP_FAILED : mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, fd, 0);
    if (page == MAP_FAILED || !ports) {
        fputs("slow: SLOW_SYNC_FILE and SLOW_PORTS are required\n", stderr);
        abort();
    }
    close(fd);
    delay_ms = page;
    uint16_t from, to;
    for (int used; sscanf(ports, " %hu:%hu%n", &from, &to, &used) == 2; ports += used)
        redirected[from] = to;
}

static int64_t now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The delay replaces the real call, whose own time would add to it unpredictably. */
static int delayed(long call, int fd) {
    if (!*delay_ms)
        return (int)syscall(call, fd);
    for (int64_t began = now_ms(); now_ms() - began < *delay_ms;)
        usleep(2000);
    return 0;
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }
int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }

int connect(int fd, const struct sockaddr *address, socklen_t length) {
    struct sockaddr_in target;
    if (address->sa_family != AF_INET || length != sizeof target)
        return (int)syscall(SYS_connect, fd, address, length);
    memcpy(&target, address, sizeof target);
    uint16_t port = redirected[ntohs(target.sin_port)];
    if (port)
        target.sin_port = htons(port);
    return (int)syscall(SYS_connect, fd, &target, length);
}
