import VikService
import VikStorage

// The gateway reads these parts of the state machine directly, through protocols that hide the rest.

extension TokenRegistry: TokenDirectory {}

extension HistoryCutoffRegistry: HistoryCutoffSource {}
