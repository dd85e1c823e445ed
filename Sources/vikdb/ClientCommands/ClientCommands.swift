import ArgumentParser

/// This module's commands, grouped as in the program's help. They need none of the node's storage or HTTP layers, and
/// so compile while those do.
package enum ClientCommands {
    package static let keys = CommandGroup(
        name: "Keys",
        subcommands: [
            GetCommand.self, PutCommand.self, IncrementCommand.self, TouchCommand.self, DeleteCommand.self,
            ScanCommand.self, WatchCommand.self, TransactionCommand.self, SyncCommand.self, LockCommand.self,
            RegisterCommand.self, LeaseCommands.self,
        ])
    package static let history = CommandGroup(
        name: "History", subcommands: [ListHistoryCommand.self, DiffCommand.self, UndoCommand.self])
    package static let cluster = CommandGroup(
        name: "Cluster",
        subcommands: [
            SetupCommands.self, StatusCommand.self, HealthCommand.self, VerifyCommand.self, TopCommand.self,
            MembersCommand.self, AddCommand.self, PromoteCommand.self, RemoveCommand.self, TransferCommand.self,
            TokenCommands.self,
        ])
    package static let credentials: [any ParsableCommand.Type] = [SecretCommand.self, CertsCommand.self]
    package static let importing: any ParsableCommand.Type = ImportCommand.self

    /// Whether the command takes another program's command line after `--`.
    package static func runsProgram(_ arguments: [String]) -> Bool {
        [LockCommand.configuration, WatchCommand.configuration].contains { $0.commandName == arguments.first }
    }

    /// How to pass an argument of `command` that is not UTF-8.
    package static func adviceOnBytes(for command: String?) -> String {
        let forKeys = "give a key with -key-encoding hex"
        if command == PutCommand.configuration.commandName { return forKeys + ", a value with -file" }
        if command == LockCommand.configuration.commandName { return forKeys + "; -value takes only text" }
        if command == RegisterCommand.configuration.commandName { return forKeys + "; the value must be text" }
        return forKeys
    }

    /// The words with which a command's first argument chooses what it does.
    package static func actions(ofCommand name: String) -> [String] {
        switch name {
        case "lease": LeaseCommands.Action.allCases.map(\.rawValue)
        case "token": TokenCommands.Action.allCases.map(\.rawValue)
        default: []
        }
    }
}
