#include "CVikDocuments.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char openapi_yaml[] = {
#embed "../../docs/openapi.yaml"
};
static const unsigned char access_js[] = {
#embed "../../clients/web/access.js"
};
static const unsigned char address_js[] = {
#embed "../../clients/web/address.js"
};
static const unsigned char api_js[] = {
#embed "../../clients/web/api.js"
};
static const unsigned char app_js[] = {
#embed "../../clients/web/app.js"
};
static const unsigned char bytes_js[] = {
#embed "../../clients/web/bytes.js"
};
static const unsigned char changes_js[] = {
#embed "../../clients/web/changes.js"
};
static const unsigned char chart_js[] = {
#embed "../../clients/web/chart.js"
};
static const unsigned char cluster_js[] = {
#embed "../../clients/web/cluster.js"
};
static const unsigned char condition_js[] = {
#embed "../../clients/web/condition.js"
};
static const unsigned char curves_js[] = {
#embed "../../clients/web/curves.js"
};
static const unsigned char diagnosis_js[] = {
#embed "../../clients/web/diagnosis.js"
};
static const unsigned char diff_js[] = {
#embed "../../clients/web/diff.js"
};
static const unsigned char dom_js[] = {
#embed "../../clients/web/dom.js"
};
static const unsigned char editor_js[] = {
#embed "../../clients/web/editor.js"
};
static const unsigned char edits_js[] = {
#embed "../../clients/web/edits.js"
};
static const unsigned char expiry_js[] = {
#embed "../../clients/web/expiry.js"
};
static const unsigned char folder_js[] = {
#embed "../../clients/web/folder.js"
};
static const unsigned char formats_js[] = {
#embed "../../clients/web/formats.js"
};
static const unsigned char history_dialog_js[] = {
#embed "../../clients/web/history-dialog.js"
};
static const unsigned char icon_svg[] = {
#embed "../../clients/web/icon.svg"
};
static const unsigned char index_html[] = {
#embed "../../clients/web/index.html"
};
static const unsigned char keys_js[] = {
#embed "../../clients/web/keys.js"
};
static const unsigned char latest_changes_js[] = {
#embed "../../clients/web/latest-changes.js"
};
static const unsigned char layout_js[] = {
#embed "../../clients/web/layout.js"
};
static const unsigned char lease_row_js[] = {
#embed "../../clients/web/lease-row.js"
};
static const unsigned char leases_js[] = {
#embed "../../clients/web/leases.js"
};
static const unsigned char links_js[] = {
#embed "../../clients/web/links.js"
};
static const unsigned char lock_queue_js[] = {
#embed "../../clients/web/lock-queue.js"
};
static const unsigned char metrics_js[] = {
#embed "../../clients/web/metrics.js"
};
static const unsigned char operations_js[] = {
#embed "../../clients/web/operations.js"
};
static const unsigned char picture_js[] = {
#embed "../../clients/web/picture.js"
};
static const unsigned char point_js[] = {
#embed "../../clients/web/point.js"
};
static const unsigned char poller_js[] = {
#embed "../../clients/web/poller.js"
};
static const unsigned char reads_js[] = {
#embed "../../clients/web/reads.js"
};
static const unsigned char rows_js[] = {
#embed "../../clients/web/rows.js"
};
static const unsigned char style_css[] = {
#embed "../../clients/web/style.css"
};
static const unsigned char undo_js[] = {
#embed "../../clients/web/undo.js"
};
static const unsigned char undo_writer_js[] = {
#embed "../../clients/web/undo-writer.js"
};
static const unsigned char versions_js[] = {
#embed "../../clients/web/versions.js"
};
static const unsigned char watch_js[] = {
#embed "../../clients/web/watch.js"
};
static const unsigned char words_js[] = {
#embed "../../clients/web/words.js"
};

#define DOCUMENT(name, type, file) {name, type, file, sizeof file}
#define SCRIPT "text/javascript; charset=utf-8"

static const vik_document documents[] = {
    DOCUMENT("openapi.yaml", "application/yaml", openapi_yaml),
    DOCUMENT("access.js", SCRIPT, access_js),
    DOCUMENT("address.js", SCRIPT, address_js),
    DOCUMENT("api.js", SCRIPT, api_js),
    DOCUMENT("app.js", SCRIPT, app_js),
    DOCUMENT("bytes.js", SCRIPT, bytes_js),
    DOCUMENT("changes.js", SCRIPT, changes_js),
    DOCUMENT("chart.js", SCRIPT, chart_js),
    DOCUMENT("cluster.js", SCRIPT, cluster_js),
    DOCUMENT("condition.js", SCRIPT, condition_js),
    DOCUMENT("curves.js", SCRIPT, curves_js),
    DOCUMENT("diagnosis.js", SCRIPT, diagnosis_js),
    DOCUMENT("diff.js", SCRIPT, diff_js),
    DOCUMENT("dom.js", SCRIPT, dom_js),
    DOCUMENT("editor.js", SCRIPT, editor_js),
    DOCUMENT("edits.js", SCRIPT, edits_js),
    DOCUMENT("expiry.js", SCRIPT, expiry_js),
    DOCUMENT("folder.js", SCRIPT, folder_js),
    DOCUMENT("formats.js", SCRIPT, formats_js),
    DOCUMENT("history-dialog.js", SCRIPT, history_dialog_js),
    DOCUMENT("icon.svg", "image/svg+xml", icon_svg),
    DOCUMENT("index.html", "text/html; charset=utf-8", index_html),
    DOCUMENT("keys.js", SCRIPT, keys_js),
    DOCUMENT("latest-changes.js", SCRIPT, latest_changes_js),
    DOCUMENT("layout.js", SCRIPT, layout_js),
    DOCUMENT("lease-row.js", SCRIPT, lease_row_js),
    DOCUMENT("leases.js", SCRIPT, leases_js),
    DOCUMENT("links.js", SCRIPT, links_js),
    DOCUMENT("lock-queue.js", SCRIPT, lock_queue_js),
    DOCUMENT("metrics.js", SCRIPT, metrics_js),
    DOCUMENT("operations.js", SCRIPT, operations_js),
    DOCUMENT("picture.js", SCRIPT, picture_js),
    DOCUMENT("point.js", SCRIPT, point_js),
    DOCUMENT("poller.js", SCRIPT, poller_js),
    DOCUMENT("reads.js", SCRIPT, reads_js),
    DOCUMENT("rows.js", SCRIPT, rows_js),
    DOCUMENT("style.css", "text/css; charset=utf-8", style_css),
    DOCUMENT("undo.js", SCRIPT, undo_js),
    DOCUMENT("undo-writer.js", SCRIPT, undo_writer_js),
    DOCUMENT("versions.js", SCRIPT, versions_js),
    DOCUMENT("watch.js", SCRIPT, watch_js),
    DOCUMENT("words.js", SCRIPT, words_js),
    {0},
};

const vik_document *vik_documents(void) { return documents; }
