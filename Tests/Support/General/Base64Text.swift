import Foundation

package func base64(_ bytes: some Sequence<UInt8>) -> String {
    Data(bytes).base64EncodedString()
}

package func base64(_ text: String) -> String {
    base64(text.utf8)
}
