import VikGateway
import VikPlatform
import VikStoreTools
import VikWire

/// What `vikdb check` prints.
extension StoreReport {
    private var problems: Int { findings.reduce(0) { $0 + $1.problems.count + $1.moreProblems } }
    private var notes: Int { findings.reduce(0) { $0 + $1.notes.count + $1.moreNotes } }

    var text: String {
        var lines: [String] = []
        let width = findings.map(\.subject.count).max() ?? 0
        for part in parts {
            lines.append(part.place)
            for found in part.findings {
                let padding = String(repeating: " ", count: width - found.subject.count)
                let summary = found.summary.isEmpty ? "" : "  " + found.summary
                lines.append("  \(found.subject)\(padding)  \(found.isOK ? "OK     " : "DAMAGED")\(summary)")
                for problem in found.problems { lines.append("    \(problem)") }
                if found.moreProblems > 0 { lines.append("    and \(found.moreProblems) more problems") }
                for note in found.notes { lines.append("    note: \(note)") }
                if found.moreNotes > 0 { lines.append("    and \(found.moreNotes) more notes") }
            }
        }
        let notes = notes == 0 ? "" : ", \(notes) note\(notes == 1 ? "" : "s")"
        lines.append(isOK ? "no damage found\(notes)" : "\(problems) problem\(problems == 1 ? "" : "s")\(notes)")
        return lines.joined(separator: "\n")
    }

    var json: String {
        JSONWriter.text { json in
            json.escapesDeceptiveCharacters = false
            json.field("ok", isOK)
            json.field("problems", problems)
            json.field("notes", notes)
            json.beginArray("parts")
            for part in parts {
                for found in part.findings { json.object { Self.write(found, at: part.place, to: &$0) } }
            }
            json.endArray()
        }
    }

    private static func write(_ found: Findings, at place: String, to json: inout JSONWriter) {
        json.field("place", place)
        json.field("subject", found.subject)
        json.field("ok", found.isOK)
        json.field("summary", found.summary)
        json.objects("problems", found.problems) { json, problem in write(problem, to: &json) }
        json.field("more_problems", found.moreProblems)
        json.field("notes", strings: found.notes)
        json.field("more_notes", found.moreNotes)
    }

    private static func write(_ problem: StorageError, to json: inout JSONWriter) {
        switch problem {
        case .corrupt(let path, let offset, _):
            json.field("file", path)
            json.field("offset", offset)
        case .io(_, let path, _), .full(let path), .locked(let path), .incompatible(let path, _),
            .rolledBack(let path, _), .retired(let path, _):
            json.field("file", path)
            json.nullField("offset")
        }
        json.field("text", "\(problem)")
    }
}
