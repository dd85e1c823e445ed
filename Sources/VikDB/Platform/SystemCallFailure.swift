/// A call to the C library that has failed. The caller adds what it was trying to do.
package struct SystemCallFailure: Error, Equatable, CustomStringConvertible {
    /// A value of `errno`.
    package let code: Int32

    package var description: String { errorText(code) }
}
