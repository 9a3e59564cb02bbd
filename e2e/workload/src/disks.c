// The library that disks.rs preloads into a node, to delay its syncs and reads.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

// The words of the control file. The delays are in milliseconds.
enum { SYNC_DELAY, READ_DELAY, LOADED, WORDS };
static volatile uint32_t *control;

__attribute__((constructor)) static void map_control_file(void) {
    const char *path = getenv("DISK_CONTROL_FILE");
    int file = path ? open(path, O_RDWR) : -1;
    void *words = mmap(nullptr, WORDS * sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (words == MAP_FAILED) abort();
    close(file);
    control = words;
    control[LOADED] = 1;
}

static uint64_t now_millis(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

// Whether the file holds the offset of the test clock, which is not part of the store.
static int is_clock(int file) {
    const char *path = getenv("CRDB_TEST_CLOCK");
    struct stat clock, own;
    return path && !stat(path, &clock) && !fstat(file, &own) && own.st_ino == clock.st_ino;
}

// Rereads the delay while it waits, so that healing ends a stall.
static void delay(int word, int file) {
    if (!control || !control[word] || is_clock(file)) return;
    for (uint64_t began = now_millis(); now_millis() - began < control[word];) usleep(5000);
}

#define CALL_AFTER(word, name, ...)             \
    static __typeof__(name) *_Atomic real;      \
    if (!real) real = dlsym(RTLD_NEXT, #name);  \
    delay(word, file);                          \
    return real(__VA_ARGS__)

int fsync(int file) { CALL_AFTER(SYNC_DELAY, fsync, file); }

int fdatasync(int file) { CALL_AFTER(SYNC_DELAY, fdatasync, file); }

ssize_t pread(int file, void *buffer, size_t bytes, off_t offset) {
    CALL_AFTER(READ_DELAY, pread, file, buffer, bytes, offset);
}

ssize_t pread64(int file, void *buffer, size_t bytes, off64_t offset) {
    CALL_AFTER(READ_DELAY, pread64, file, buffer, bytes, offset);
}
