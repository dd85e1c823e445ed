#include <stdlib.h>

/* Plain `swift test` would start all tests at once, and those with sockets would time out behind those that compute.
   Swift Testing reads this variable before any of our Swift code runs. */
__attribute__((constructor)) static void run_one_test_at_a_time(void) {
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "1", 0);
}
