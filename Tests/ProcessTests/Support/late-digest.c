/* An LD_PRELOAD library that hashes after the program's exit handlers have run, as another thread may. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>

__attribute__((destructor)) static void hash(void) {
    const void *(*sha256)(void) = dlsym(RTLD_DEFAULT, "EVP_sha256");
    int (*digest)(const void *, size_t, unsigned char *, unsigned *, const void *, void *) =
        dlsym(RTLD_DEFAULT, "EVP_Digest");
    unsigned char result[32];
    if (sha256 && digest && digest("", 0, result, NULL, sha256(), NULL) == 1) fputs("hashed during exit\n", stderr);
}
