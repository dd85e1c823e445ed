// The programs and the tests use the node as a whole, so one import gives them all its layers.
@_exported import VikGateway
@_exported import VikNetwork
@_exported import VikNode
@_exported import VikPlatform
@_exported import VikService
@_exported import VikStorage
@_exported import VikStoreTools
@_exported import VikTransport
