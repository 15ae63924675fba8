/* Preloaded into a node, this holds, delays, fails or refuses its calls to the disk. The files in the
 * directory $SHIM say which: see shim.rs. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/fs.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static long (*real_syscall)(long, ...);
static int directory;
/* A bit for the `aio_data` of each request that fails. */
static _Atomic __u64 failing;

struct late_request {
    long context;
    struct iocb block;
};

__attribute__((constructor)) static void start(void) {
    real_syscall = dlsym(RTLD_NEXT, "syscall");
    directory = open(getenv("SHIM"), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static int has(const char *name) { return faccessat(directory, name, F_OK, 0) == 0; }

static int fail(int error) {
    errno = error;
    return -1;
}

static void wait_while(const char *name) {
    if (has(name)) close(openat(directory, "held", O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    while (has(name)) usleep(1000);
}

static int sync_blocking(long call, int file) {
    if (has("delay-syncs")) usleep(200000);
    wait_while("hold-syncs");
    return has("fail-syncs") ? fail(EIO) : real_syscall(call, file);
}

int fdatasync(int file) { return sync_blocking(SYS_fdatasync, file); }
int fsync(int file) { return sync_blocking(SYS_fsync, file); }

/* A durable write is both a write and a sync. */
static int is_write(const struct iocb *block) { return block->aio_lio_opcode == IOCB_CMD_PWRITE; }
static int is_sync(const struct iocb *block) { return !is_write(block) || block->aio_rw_flags & RWF_DSYNC; }

static const char *hold_of(const struct iocb *block) {
    return !is_sync(block) || (is_write(block) && has("hold-writes")) ? "hold-writes" : "hold-syncs";
}

static long submit_now(long context, struct iocb *block) {
    if (is_sync(block) && has("fail-syncs")) failing |= 1ULL << block->aio_data;
    /* An interrupted write has written nothing. */
    if (has("interrupt")) block->aio_nbytes = 0;
    return real_syscall(SYS_io_submit, context, 1L, &block);
}

static void *submit_late(void *argument) {
    struct late_request *request = argument;
    wait_while(hold_of(&request->block));
    if (submit_now(request->context, &request->block) != 1) abort();
    close(request->block.aio_fildes);
    free(request);
    return NULL;
}

/* A node submits one request at a time. A held one returns at once, and a thread submits it later. */
static long submit(long context, long count, struct iocb **blocks) {
    if (count != 1) abort();
    if (has("ignore-flags")) (*blocks)->aio_rw_flags = 0;
    if (!has(hold_of(*blocks))) return submit_now(context, *blocks);
    struct late_request *request = malloc(sizeof *request);
    *request = (struct late_request){context, **blocks};
    /* The kernel would keep the file open. */
    request->block.aio_fildes = dup(request->block.aio_fildes);
    pthread_t thread;
    if (pthread_create(&thread, NULL, submit_late, request) || pthread_detach(thread)) abort();
    return 1;
}

long syscall(long call, ...) {
    long with[6];
    va_list arguments;
    va_start(arguments, call);
    for (int at = 0; at < 6; at++) with[at] = va_arg(arguments, long);
    va_end(arguments);

    if (call == SYS_io_setup && has("refuse-setup")) return fail(EAGAIN);
    if (call == SYS_io_submit) {
        return has("refuse-submit") ? fail(EINVAL) : submit(with[0], with[1], (struct iocb **)with[2]);
    }
    if (call == SYS_io_getevents && has("refuse-events")) return fail(EPERM);
    long result = real_syscall(call, with[0], with[1], with[2], with[3], with[4], with[5]);
    for (long at = 0; call == SYS_io_getevents && at < result; at++) {
        struct io_event *event = (struct io_event *)with[3] + at;
        if (failing >> event->data & 1) event->res = -EIO;
        if (has("interrupt")) event->res = -EINTR;
    }
    return result;
}
