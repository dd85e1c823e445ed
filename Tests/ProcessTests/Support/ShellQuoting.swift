extension String {
    /// One word of a shell command. The path of a checkout may contain spaces and quotes.
    var shellQuoted: String { "'" + replacing("'", with: #"'\''"#) + "'" }
}
