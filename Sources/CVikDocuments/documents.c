#include "CVikDocuments.h"

// SwiftPM's own way to embed files, `.embedInCode`, is far too slow to compile.
#pragma clang diagnostic ignored "-Wc23-extensions"

#define SCRIPT "text/javascript; charset=utf-8"

typedef const unsigned char text[];

static const vik_document documents[] = {
    {"openapi.yaml", "application/yaml", (text){
#embed "../../docs/openapi.yaml" suffix(, 0)
    }},
    {"access.js", SCRIPT, (text){
#embed "../../clients/web/access.js" suffix(, 0)
    }},
    {"address.js", SCRIPT, (text){
#embed "../../clients/web/address.js" suffix(, 0)
    }},
    {"api.js", SCRIPT, (text){
#embed "../../clients/web/api.js" suffix(, 0)
    }},
    {"app.js", SCRIPT, (text){
#embed "../../clients/web/app.js" suffix(, 0)
    }},
    {"bytes.js", SCRIPT, (text){
#embed "../../clients/web/bytes.js" suffix(, 0)
    }},
    {"changes.js", SCRIPT, (text){
#embed "../../clients/web/changes.js" suffix(, 0)
    }},
    {"chart.js", SCRIPT, (text){
#embed "../../clients/web/chart.js" suffix(, 0)
    }},
    {"cluster.js", SCRIPT, (text){
#embed "../../clients/web/cluster.js" suffix(, 0)
    }},
    {"condition.js", SCRIPT, (text){
#embed "../../clients/web/condition.js" suffix(, 0)
    }},
    {"curves.js", SCRIPT, (text){
#embed "../../clients/web/curves.js" suffix(, 0)
    }},
    {"diagnosis.js", SCRIPT, (text){
#embed "../../clients/web/diagnosis.js" suffix(, 0)
    }},
    {"diff.js", SCRIPT, (text){
#embed "../../clients/web/diff.js" suffix(, 0)
    }},
    {"dom.js", SCRIPT, (text){
#embed "../../clients/web/dom.js" suffix(, 0)
    }},
    {"editor.js", SCRIPT, (text){
#embed "../../clients/web/editor.js" suffix(, 0)
    }},
    {"edits.js", SCRIPT, (text){
#embed "../../clients/web/edits.js" suffix(, 0)
    }},
    {"expiry.js", SCRIPT, (text){
#embed "../../clients/web/expiry.js" suffix(, 0)
    }},
    {"folder-deletion.js", SCRIPT, (text){
#embed "../../clients/web/folder-deletion.js" suffix(, 0)
    }},
    {"folder.js", SCRIPT, (text){
#embed "../../clients/web/folder.js" suffix(, 0)
    }},
    {"formats.js", SCRIPT, (text){
#embed "../../clients/web/formats.js" suffix(, 0)
    }},
    {"history-dialog.js", SCRIPT, (text){
#embed "../../clients/web/history-dialog.js" suffix(, 0)
    }},
    {"icon.svg", "image/svg+xml", (text){
#embed "../../clients/web/icon.svg" suffix(, 0)
    }},
    {"index.html", "text/html; charset=utf-8", (text){
#embed "../../clients/web/index.html" suffix(, 0)
    }},
    {"keys.js", SCRIPT, (text){
#embed "../../clients/web/keys.js" suffix(, 0)
    }},
    {"latest-changes.js", SCRIPT, (text){
#embed "../../clients/web/latest-changes.js" suffix(, 0)
    }},
    {"layout.js", SCRIPT, (text){
#embed "../../clients/web/layout.js" suffix(, 0)
    }},
    {"lease-row.js", SCRIPT, (text){
#embed "../../clients/web/lease-row.js" suffix(, 0)
    }},
    {"leases.js", SCRIPT, (text){
#embed "../../clients/web/leases.js" suffix(, 0)
    }},
    {"links.js", SCRIPT, (text){
#embed "../../clients/web/links.js" suffix(, 0)
    }},
    {"lock-queue.js", SCRIPT, (text){
#embed "../../clients/web/lock-queue.js" suffix(, 0)
    }},
    {"metrics.js", SCRIPT, (text){
#embed "../../clients/web/metrics.js" suffix(, 0)
    }},
    {"operations.js", SCRIPT, (text){
#embed "../../clients/web/operations.js" suffix(, 0)
    }},
    {"picture.js", SCRIPT, (text){
#embed "../../clients/web/picture.js" suffix(, 0)
    }},
    {"point.js", SCRIPT, (text){
#embed "../../clients/web/point.js" suffix(, 0)
    }},
    {"poller.js", SCRIPT, (text){
#embed "../../clients/web/poller.js" suffix(, 0)
    }},
    {"reads.js", SCRIPT, (text){
#embed "../../clients/web/reads.js" suffix(, 0)
    }},
    {"rows.js", SCRIPT, (text){
#embed "../../clients/web/rows.js" suffix(, 0)
    }},
    {"search.js", SCRIPT, (text){
#embed "../../clients/web/search.js" suffix(, 0)
    }},
    {"style.css", "text/css; charset=utf-8", (text){
#embed "../../clients/web/style.css" suffix(, 0)
    }},
    {"undo.js", SCRIPT, (text){
#embed "../../clients/web/undo.js" suffix(, 0)
    }},
    {"undo-writer.js", SCRIPT, (text){
#embed "../../clients/web/undo-writer.js" suffix(, 0)
    }},
    {"versions.js", SCRIPT, (text){
#embed "../../clients/web/versions.js" suffix(, 0)
    }},
    {"watch.js", SCRIPT, (text){
#embed "../../clients/web/watch.js" suffix(, 0)
    }},
    {"words.js", SCRIPT, (text){
#embed "../../clients/web/words.js" suffix(, 0)
    }},
    {0},
};

const vik_document *vik_documents(void) { return documents; }
