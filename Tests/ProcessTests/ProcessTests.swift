import Testing
import VikTestSupport

/// Tests with real nodes: `vikdb` processes, sockets, files and signals. They block their threads, so a process runs
/// one at a time; `scripts/test/run-tests.py` starts several processes.
///
/// Objects that own processes, directories or network devices release them when deinitialized. Swift may do that right
/// after their last use, so each test extends their lifetimes to its end.
@Suite(.serialized, .needsReleaseBuild, .timeLimit(.minutes(Repetitions.maxMinutes)))
enum ProcessTests {}
