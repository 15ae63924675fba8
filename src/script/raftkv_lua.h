/* Changes to Lua. lua.h includes this file as LUA_USER_H (build.rs).
 *
 * tests/core/script_safety.rs lists the changes that Redis has made to its Lua, each with what takes
 * its place here. */

/* Makes Lua hash every byte of a string, as the Lua of Valkey does.
 *
 * Lua 5.1 hashes 32 bytes of each string at most, and compares a new string with all that have its
 * hash. Jobs that differ only in an id then take quadratic time. Only strings above 64 KiB are still
 * sampled here, which bounds the time of one concatenation. So are multiples of 8 KiB: the
 * library builds a long string out of many of those.
 *
 * Strings of less than 32 bytes keep Lua's own hash, so `pairs` lists usual keys in the order of Redis.
 *
 * The word `step` occurs three times in lstring.c: the first declares the distance between two hashed
 * bytes, and the others use it in a loop. A distance beyond the length `l` skips that loop. */

#ifdef lstring_c
#include <stdint.h>
#include <string.h>

/* Takes eight bytes at a time. The last word may overlap the one before it. */
static unsigned int hash_words(const char *text, size_t length) {
    const uint64_t odd = 0x9e3779b97f4a7c15u;
    uint64_t hash = length, word;
    size_t at;
    for (at = 0; at < length; at += sizeof word) {
        memcpy(&word, text + (at + sizeof word < length ? at : length - sizeof word), sizeof word);
        hash = (hash ^ word) * odd;
        hash ^= hash >> 32;
    }
    return (unsigned int)(hash * odd >> 32);
}

#define HAS_WORDS (l >= 32 && l < 65536 && l % 8192 != 0)
#define STEP_0 is_hashed = HAS_WORDS && (h = hash_words(str, l), 1), sampled_step
#define STEP_1 (is_hashed ? l + 1 : l % 8192 == 0 ? sampled_step : (l >> 16) + 1)
#define STEP_2 STEP_1
#define PASTE_STEP(occurrence) STEP_##occurrence
#define STEP(occurrence) PASTE_STEP(occurrence)
#define step STEP(__COUNTER__)
#endif

/* `<` compares two strings in one pass. Lua would call `strcoll` again after each zero byte, which is far
 * slower, and gives the same order in the C locale. Only `l_strcmp` calls it. That has the lengths `ll`
 * and `lr`, and finds equal strings equal at once if nothing is left of them. */
#ifdef lvm_c
static int compare_whole(const char **left, size_t *ll, const char *right, size_t *lr) {
    int order = memcmp(*left, right, *ll < *lr ? *ll : *lr);
    if (order == 0) order = (*ll > *lr) - (*ll < *lr);
    *left = "", *ll = *lr = 0;
    return order;
}

#define strcoll(left, right) compare_whole(&left, &ll, right, &lr)
#endif

/* A static glibc has these functions once for each generation of CPUs, each time with its tables, which
 * takes over 200 KB. Their extended forms are a few instructions. As between C libraries, the last bit of
 * about one result in a thousand differs. */
#if defined(lmathlib_c) && defined(__x86_64__)
#define acos(x) ((double)acosl(x))
#define asin(x) ((double)asinl(x))
#define atan(x) ((double)atanl(x))
#define atan2(y, x) ((double)atan2l(y, x))
#define tan(x) ((double)tanl(x))
#endif
