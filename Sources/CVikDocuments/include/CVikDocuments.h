#pragma once

/// A file that is part of the program.
typedef struct {
    /// As a client names it: `openapi.yaml`, or what follows `/ui/`.
    const char *name;
    /// Its media type.
    const char *type;
    /// Its content, which ends with a zero byte that is not part of it.
    const unsigned char *text;
} vik_document;

/// All of them; the last has no name.
const vik_document *vik_documents(void);
