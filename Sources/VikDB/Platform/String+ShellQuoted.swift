extension String {
    /// The text as one word of a shell command, in quotes unless no shell treats any of its characters specially.
    package var shellQuoted: String {
        func isSafe(_ character: Character) -> Bool {
            guard character.isASCII else { return false }
            return character.isLetter || character.isNumber || "/._-:,".contains(character)
        }
        let isPlain = !isEmpty && allSatisfy(isSafe)
        return isPlain ? self : "'" + replacingASCII("'", with: #"'\''"#) + "'"
    }
}
