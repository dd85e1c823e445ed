#pragma once

#include <stddef.h>

/// A file that is part of the program.
typedef struct {
    /// As a client names it: `openapi.yaml`, or what follows `/ui/`.
    const char *name;
    /// Its media type.
    const char *type;
    const void *bytes;
    size_t length;
} vik_document;

/// All of them; the last has no name.
const vik_document *vik_documents(void);
