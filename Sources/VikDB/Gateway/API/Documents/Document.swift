import CVikDocuments
import Glibc

/// A file embedded in the program: the API description or one of the web page's assets.
package struct Document: Equatable, Sendable {
    static let pagePath: String = "/ui"

    /// The index into ``vik_documents()``.
    private let position: Int

    private var file: vik_document { vik_documents()[position] }
    var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: file.text, count: strlen(file.text)) }
    var mediaType: String { String(cString: file.type) }
    /// The path that clients ask for.
    var path: String {
        switch name {
        case "openapi.yaml": "/openapi.yaml"
        case "index.html": Self.pagePath
        default: "/ui/\(name)"
        }
    }
    private var name: String { String(cString: file.name) }

    private init(position: Int) {
        self.position = position
    }

    static let all: [Document] = {
        var all: [Document] = []
        while vik_documents()[all.count].name != nil { all.append(Document(position: all.count)) }
        return all
    }()
}
