#include <stddef.h>
#include <stdint.h>

// libFuzzer's entry point for a program that has its own main function, as every SwiftPM executable has.
int LLVMFuzzerRunDriver(int *argc, char ***argv, int (*test)(const uint8_t *data, size_t size));
