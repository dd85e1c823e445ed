import Testing
import VikTestSupport

extension ProcessTests {
    /// A node that grew into a cluster, and still has only its own address in `-cluster` (invariant 9).
    @Suite struct LoneFounderTests {
        /// Leaves the stopped cluster of the nodes 1 and 2, and a backup of it.
        private func run(_ script: String) throws -> Finished {
            let ports = (0..<4).map { _ in Ports.take() }
            return try CommandShell(endpoints: ["127.0.0.1:\(ports[0])"]).run(
                """
                trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT
                start_first() {
                    vikdb -node-id one -addr 127.0.0.1:\(ports[0]) -replication-port \(ports[1]) \
                        -cluster 127.0.0.1:\(ports[1]) -data-dir $1 2>first.log &
                    first=$!
                    until vikdb health >/dev/null 2>&1 || ! kill -0 $first 2>/dev/null; do sleep 0.1; done
                }
                SECOND=127.0.0.1:\(ports[2]); PEER=127.0.0.1:\(ports[1])
                start_second() {
                    if [ "$1" ]; then start="-cluster 127.0.0.1:\(ports[3])"; else start="-join $PEER"; fi
                    vikdb -node-id two -addr $SECOND -replication-port \(ports[3]) $start -data-dir ${1:-second} \
                        2>second.log &
                    second=$!
                }
                start_first volume; vikdb put k kept >/dev/null; vikdb backup file >/dev/null
                start_second; vikdb add two 127.0.0.1:\(ports[3]) >/dev/null
                until vikdb get k -endpoints $SECOND >/dev/null 2>&1; do sleep 0.1; done
                kill $first $second; wait
                \(script)
                """)
        }

        @Test func emptyStoreStopsForGoodOnceAMemberCalls() throws {
            let run = try run(
                """
                start_first empty; start_second; wait $first; echo $?; grep -c 'volume is not mounted' first.log | head -1
                start_first empty; wait $first; echo $?
                start_first volume; vikdb get k
                """)
            #expect(run.output.wholeMatch(of: /1\n[12]\n1\nkept\n/) != nil, "\(run.output) \(run.errors)")
        }

        @Test func restoredNodeGoesOnBesideAFormerMember() throws {
            let run = try run(
                """
                vikdb restore file -data-dir restored >/dev/null; start_first restored; start_second
                until grep -qs 'another cluster' first.log; do sleep 0.1; done; vikdb put k new >/dev/null; vikdb get k
                """)
            #expect(run.output == "new\n", "\(run.errors)")
        }

        @Test func memberThatWasAddedLaterCountsOnceItHasBeenOnRecord() throws {
            let run = try run(
                """
                start_second alone; until vikdb health -endpoints $SECOND >/dev/null 2>&1; do sleep 0.1; done
                vikdb -node-id one -addr $VIKDB_ENDPOINTS -replication-port ${PEER#*:} -cluster $PEER -data-dir volume \
                    2>/dev/null &
                wait $second; echo $?
                """)
            #expect(run.output == "1\n", "\(run.errors)")
        }

        @Test(arguments: ["one", "three"]) func mistakenAddInAnotherClusterStopsNobody(name: String) throws {
            let api = Ports.take()
            let peer = Ports.take()
            let third = Ports.take()
            let run = try run(
                """
                vikdb -node-id solo -addr 127.0.0.1:\(api) -replication-port \(peer) -cluster 127.0.0.1:\(peer) \
                    -data-dir solo 2>solo.log &
                start_second; start_first volume; vikdb put k v -endpoints 127.0.0.1:\(api) -timeout 1m >/dev/null
                vikdb -node-id four -addr 127.0.0.1:\(Ports.take()) -replication-port \(third) -join $PEER \
                    -data-dir four 2>/dev/null &
                vikdb add four 127.0.0.1:\(third) >/dev/null
                until vikdb transfer four >/dev/null 2>&1; do sleep 0.2; done
                vikdb add \(name) 127.0.0.1:\(peer) >/dev/null
                until grep -qs 'another cluster' solo.log; do sleep 0.1; done
                vikdb put k new -endpoints 127.0.0.1:\(api) >/dev/null; vikdb get k -endpoints 127.0.0.1:\(api)
                """)
            #expect(run.output == "new\n", "\(run.errors)")
        }
    }
}
