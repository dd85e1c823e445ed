import Foundation
import Testing
import VikStoreTools
import VikTestSupport

/// Writes stores in the current formats, and reads them back. `scripts/test/new-fixture.sh` keeps them as fixtures.
struct FixtureWritingTests {
    @Test func storesInTheCurrentFormatsPassVerification() throws {
        try withTemporaryDirectory { temporary in
            let folder = Fixtures.newFolder ?? URL(filePath: temporary)
            for (name, maker) in [
                ("alone", try StoreMaker.alone()), ("member", try .member()), ("crashed", try .crashed()),
                ("snapshot", try .snapshot()), ("installing", try .installing()), ("voted", try .voted()),
            ] {
                let store = folder.appending(path: name)
                try maker.write(to: store)
                let report = try StoreFixtureTests.check(store.path)
                #expect(report.isOK, "\(name): \(report)")
            }
        }
    }
}
