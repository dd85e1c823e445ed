/// Keeps a large value that is rarely present on the heap, so that its absence costs nothing to store or destroy.
@propertyWrapper enum Boxed<Value> {
    case none
    indirect case some(Value)

    init() { self = .none }

    var wrappedValue: Value? {
        @inline(__always) get { if case .some(let value) = self { value } else { nil } }
        @inline(__always) set { self = newValue.map(Self.some) ?? .none }
    }
}
