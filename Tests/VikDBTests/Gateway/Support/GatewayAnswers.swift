import Foundation
import VikTestSupport

extension HTTPAnswer {
    /// The body as a JSON object; empty if it is not one.
    var json: [String: Any] {
        (try? JSONSerialization.jsonObject(with: Data(body))) as? [String: Any] ?? [:]
    }

    var error: String { json["error"] as? String ?? "" }
    var code: String? { json["code"] as? String }
    var outcome: String? { json["outcome"] as? String }
}
