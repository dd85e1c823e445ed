import ArgumentParser

/// A synchronous command of the program, with its parsed arguments. See also ``RemoteCommand``.
package protocol Subcommand: ParsableCommand {
    /// Runs the command and prints any error.
    ///
    /// - Returns: The exit status.
    func execute() -> Int32
}
