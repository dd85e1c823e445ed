// Every user of the wire formats also needs Base64 and hexadecimal text.
@_exported import VikText
