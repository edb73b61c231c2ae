// Injects disk faults into a process: loaded with LD_PRELOAD, it intercepts write and sync calls.
//
// The files in the directory FAULTY_DISK determine the active faults:
//   write-error  writes fail with EIO
//   sync-error   syncs fail with EIO
//   sync-ms      syncs are delayed by the number of milliseconds in the file
//   kb-per-s     syncs wait until a disk with the speed in the file has stored the bytes that were written
//   sync-hang    syncs wait until the file is removed
// With the suffix .PID, a file applies only to that process.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static int open_fault(const char *name) {
    const char *dir = getenv("FAULTY_DISK");
    char path[4096];
    if (dir == NULL || snprintf(path, sizeof path, "%s/%s", dir, name) >= (int)sizeof path) {
        return -1;
    }
    int fault = open(path, O_RDONLY | O_CLOEXEC);
    if (fault >= 0 || snprintf(path, sizeof path, "%s/%s.%d", dir, name, getpid()) >= (int)sizeof path) {
        return fault;
    }
    return open(path, O_RDONLY | O_CLOEXEC);
}

static int is_active(const char *name) {
    int fault = open_fault(name);
    if (fault >= 0) {
        close(fault);
    }
    return fault >= 0;
}

// The bytes that were written since the last sync.
static _Atomic long unsynced;

// 0 if the fault is not active.
static long number_of(const char *name) {
    char text[16] = {0};
    int fault = open_fault(name);
    if (fault < 0) {
        return 0;
    }
    long number = read(fault, text, sizeof text - 1) > 0 ? strtol(text, NULL, 10) : 0;
    close(fault);
    return number;
}

static void delay_sync(void) {
    long bytes = atomic_exchange(&unsynced, 0);
    long speed = number_of("kb-per-s");
    long ms = number_of("sync-ms") + (speed > 0 ? bytes / speed : 0);
    struct timespec left = {ms / 1000, ms % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {
    }
}

static int synced(int file, const char *name) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    delay_sync();
    while (is_active("sync-hang")) {
        usleep(10000);
    }
    if (is_active("sync-error")) {
        errno = EIO;
        return -1;
    }
    return real(file);
}

int fsync(int file) { return synced(file, "fsync"); }

int fdatasync(int file) { return synced(file, "fdatasync"); }

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    ssize_t (*real)(int, const void *, size_t, off64_t) =
        (ssize_t (*)(int, const void *, size_t, off64_t))dlsym(RTLD_NEXT, "pwrite64");
    if (is_active("write-error")) {
        errno = EIO;
        return -1;
    }
    // The zeros that allocate a new segment do not count.
    if (count > 1 && memcmp(bytes, (const char *)bytes + 1, count - 1) != 0) {
        unsynced += (long)count;
    }
    return real(file, bytes, count, offset);
}
