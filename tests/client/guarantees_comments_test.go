package client_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// quotedGuarantee links a sentence of a doc comment to its tests.
type quotedGuarantee struct {
	name string
	// quote is a part of the sentence that states the guarantee.
	quote string
	// tests are named as in a [guarantee].
	tests []string
}

// guaranteeComments lists the guarantees that the comments of exported names state, and the manual does not.
var guaranteeComments = []struct {
	// dir is the package's directory. name is a function, a method such as "Txn.Lock", or "package".
	dir, name  string
	guarantees []quotedGuarantee
}{
	{"app", "Client.Update", []quotedGuarantee{
		{"Timeouts name their cause", "also matches the error that caused", []string{
			"TestTimeoutMatchesTheConflictsThatCausedIt", "TestLockThatTimesOutMatchesItsConflicts",
			"TestUnknownOutcomeMatchesNoEarlierAttempt",
		}},
		{"Retries lock first", "a retry repeats the last attempt's lock calls", []string{
			"TestRetryFirstLocksTheKeysThatTheLastRunWaitedFor", "TestRetryLocksItsKeysInTheOrderOfTheLastRun",
			"TestRetryLeavesOutKeysWhoseWaitAContextHasLimited", "TestRetryRepeatsAPrefixOfTheLockCalls",
			"TestRetriesKeepTheOrderOfSharedAndExclusiveLocks",
		}},
		{"Shared locks stay shared", "retries without the shared lock", []string{
			"TestRetryLocksAHotKeyThatFollowsASharedLock", "TestRetryChangesItsUseOfASharedKey",
			"TestRetriesFinishIfTheirLockModeDependsOnARead",
		}},
		{"Early locks are optional", "releases them and calls fn without them", []string{
			"TestRetryDoesNotWaitForAKeyThatItNoLongerNeeds", "TestRetryReleasesItsEarlyLocksIfOneFails",
			"TestRetryKeepsWaitingForAKeyThatChangesHands",
		}},
	}},
	{"app", "BlockReaders", []quotedGuarantee{
		{"Commits that block readers give way", "so that the readers can continue", []string{
			"TestCommitDoesNotBlockReadersBehindAPipelinedTransaction",
			"TestCommitDoesNotBlockReadersThroughAThirdTransaction", "TestWhichCommitsGiveWayToAnExtendedLock",
			"TestCommitWaitsForALongLockThatIsNotFlushed",
		}},
	}},
	{"app", "FastCommits", []quotedGuarantee{
		{"A young safe point", "less than about four minutes old", []string{
			"TestCommitsHaveTwoPhasesWhileTheSafePointIsYoung",
		}},
		{"Timestamp service", "separate timestamp service", []string{
			"TestCommitsHaveTwoPhasesWhileThereIsATimestampService",
		}},
	}},
	{"app", "Serializable", []quotedGuarantee{
		{"Validation takes one round of reads", "one more round of parallel reads", []string{
			"TestValidationIsOneRoundOfParallelReads", "TestReadsThatNeedNoValidationCostNoRequest",
		}},
		{"Readers need no validation", "is serialized at its start timestamp", []string{
			"TestReadsThatNeedNoValidationCostNoRequest", "TestSerializableRejectsReadsOfSeveralTimestamps",
		}},
		{"Pessimistic reads need proof", "Update validates such reads", []string{
			"TestUpdateReturnsNoErrorOfAStateThatNeverExisted", "TestUpdateWithholdsAnErrorThatItCannotValidate",
			"TestUpdateReturnsNoCommitErrorOfAStateThatNeverExisted", "TestRivalsDoNotStarveATrueCommitError",
		}},
		{"No read is left out", "fails rather than skip the validation", []string{
			"TestSerializableCoversOrRejectsEachMethod", "TestSerializableCoversOrRejectsEachOption",
			"TestSerializableLimitsTheReadsOfAWriter",
		}},
	}},
	{"app", "Pessimistic", []quotedGuarantee{
		{"Maximum lock time", "keeps its locks for an hour", []string{"TestExpiredLocksAreReported"}},
		{"Locking before the first read", "Locking before the first read.", []string{
			"TestFirstLockAdvancesTheReadTimestamp", "TestBlindWritesWait",
		}},
		{"Locking with values after a read", "Locking with values after a read.", []string{"TestLockedVersionIsRead"}},
		{"Locking without values after a read", "Locking without values after a read.", []string{
			"TestNewerRecordIsConflict", "TestCommitAfterAReadDoesNotWaitForALaterHolder",
		}},
		{"Shared locks compare versions", "Shared locks compare versions.", []string{
			"TestSharedLockComparesVersions", "TestSharedLockOfWrittenKeyIsExclusive",
		}},
		{"Statements retry", "Statements retry.", []string{
			"TestStatementRetriesAfterANewerVersion", "TestStatementsLoseNoUpdate",
		}},
		{"Failed calls have no effect", "Failed calls have no effect.", []string{
			"TestFailedLockDoesNotHideAWriteConflict",
		}},
		{"Commits follow reads", "Commits follow reads.", []string{"TestCausalCommitFollowsStatementReads"}},
		{"Aborts are final", "Aborts are final.", []string{
			"TestAbortedTransactionNeverCommits", "TestCommitWaitsBrieflyForFormerPrimary",
		}},
		{"Lost primary lock", "locks the primary key again within seconds", []string{"TestLostPrimaryIsLockedAgain"}},
		{"Lost secondary lock", "the loss of a secondary key's lock", []string{"TestLostSecondaryIsReported"}},
	}},
	{"app", "WaitUpTo", []quotedGuarantee{
		{"Lock wait timeouts", "fails with [ErrLockTimeout]", []string{"TestLocksExcludeOthers"}},
	}},
	{"app", "DeferUniqueness", []quotedGuarantee{
		{"Uniqueness checks", "if it locks an inserted key and finds a value", []string{
			"TestPessimisticInsertNeverOverwritesAKey",
		}},
	}},
	{"app", "Txn.Lock", []quotedGuarantee{
		{"Optimistic locks", "Lock sends no lock request", []string{"TestOptimisticLockConflictsWithWrites"}},
	}},
	{"app", "Shared", []quotedGuarantee{
		{"Shared locks return the same versions", "the same results with and without Shared", []string{
			"TestSharedLockWaitsForAnExclusiveLock", "TestSharedLockReturnsValues",
		}},
		{"Upgrades", "An upgrade is like a new exclusive lock", []string{
			"TestUpgradeWaitsForTheOtherHolders", "TestUpgradeFollowsTheRulesOfANewLock", "TestFailedUpgradeKeepsTheLock",
		}},
		{"Two upgraders", "Two holders that upgrade the same key", []string{
			"TestSecondUpgraderEndsItsTransaction", "TestUpgradersAreRetriedWithAnExclusiveLock",
		}},
		{"Shared primaries", "a shared lock becomes the", []string{
			"TestSharedLockIsThePrimary", "TestTiKV85GetsNoSharedPrimaryAndNoUpgrade",
		}},
		{"Lost shared lock", "has lost a shared lock does not commit", []string{"TestLostSharedLockAbortsTheCommit"}},
	}},
	{"app", "ReplicaRead", []quotedGuarantee{
		{"Replica failover", "the read does not fail", []string{"TestReplicaReadFailsOverAfterASnapshotTimeout"}},
	}},
	{"app", "AttemptTimeout", []quotedGuarantee{
		{"Attempt timeouts", "slows reads down but does not fail them", []string{
			"TestReadEndsAtTheLeaderWithoutItsAttemptTimeout", "TestAttemptTimeoutSkipsASlowLeaderWithoutBlamingIt",
		}},
	}},
	{"app", "Pipelined", []quotedGuarantee{
		{"Early conflicts", "all later calls return the conflict", []string{"TestPipelinedConflictFailsAllLaterCalls"}},
		{"Competing loads back off", "gives the lock's owner time to finish", []string{
			"TestPipelinedLoadsOfTheSameKeysBothFinish",
		}},
		{"Pipelined inserts", "An Insert of an existing key is detected", []string{
			"TestPipelinedInsertSeesFlushedWrites",
		}},
		{"Unsupported calls", "Scans, iterators, savepoints, statements", []string{
			"TestUnsupportedPipelinedCallsAreMisuse",
		}},
		{"Writers do not wait for the whole cleanup", "waits only for the keys that it writes", []string{
			"TestWriterWaitsOnlyForItsOwnKeysOfALargeTransaction", "TestPipelinedWritesResolveLocksOfACommittedOne",
		}},
	}},
	{"app", "Txn.DeleteRange", []quotedGuarantee{
		{"Pipelined range deletes", "also deletes the keys that it has flushed", []string{
			"TestPipelinedDeleteRangeDeletesFlushedKeys",
		}},
	}},
	{"app", "Client.Watch", []quotedGuarantee{
		{"Watches end promptly", "All streams of a watch end", []string{
			"TestWatchEndsWithItsLoopItsContextAndItsClient",
		}},
		{"Ranges that cannot be watched", "a range that can hold such keys", []string{
			"TestWatchRefusesBadInput", "TestWatchInAKeyspaceCoversAllItsKeys",
		}},
	}},
	{"app", "Client.WaitForChange", []quotedGuarantee{
		{"Prompt wake-ups", "does not wait for the resolved timestamp", []string{
			"TestWaitForChangeReturnsWithTheCommit",
		}},
	}},
	{"app", "Unordered", []quotedGuarantee{
		{"Unordered views", "is sent again until the deadline", []string{"TestOnlyUnorderedRawWritesAreRetried"}},
	}},
	{"app", "Raw.Checksum", []quotedGuarantee{
		{"Checksums", "regardless of region boundaries", []string{"TestRawChecksumDoesNotDependOnRegions"}},
	}},
	{"app", "Raw.ScanRanges", []quotedGuarantee{
		{"Multi-range scans", "scans several ranges in the given order", []string{
			"TestScanRangesEqualsAScanOfEachRange",
		}},
	}},
	{"app", "Raw.Coprocessor", []quotedGuarantee{
		{"Coprocessor plug-ins", "never retried in a region where it may have run", []string{
			"TestRawCoprocessorRunsOnceOnEachPair",
		}},
	}},
	{"app", "WithKeyspace", []quotedGuarantee{
		{"Missing keyspaces", "if it does not exist or is not enabled", []string{"TestOpenRejectsUnusableKeyspaces"}},
		{"Disabled keyspaces", "While the keyspace is not enabled", []string{"TestKeyspaceThatIsNotEnabledIsNotUsed"}},
	}},
	{"app", "Admin.Flashback", []quotedGuarantee{
		{"No flashback past GC", "and changes nothing, if GC has passed", []string{
			"TestFlashbackBelowTheSafePointChangesNothing",
		}},
	}},
	{"app", "Admin.ResumeFlashback", []quotedGuarantee{
		{"Stalled flashbacks are harmless", "undoes no later write", []string{
			"TestStalledFlashbackChangesNothingAfterTakeover", "TestFlashbackReopensRegionsPreparedTooLate",
		}},
	}},
	{"app", "Admin.CancelFlashback", []quotedGuarantee{
		{"Cancelling a flashback", "in any phase of the job", []string{
			"TestCancelFlashbackReopensTheRangeInAnyPhase", "TestFlashbackIsUnaffectedByCallsWithWrongJobOrRange",
		}},
	}},
	{"app/audit", "package", []quotedGuarantee{
		{"Gaps are not anomalies", "reports no anomaly just because", []string{
			"app/audit/TestGapLeavesReadsUndecided", "app/audit/TestForeignKeysAreSkipped",
		}},
		{"No result from damaged records", "which is then not OK", []string{"app/audit/TestDamagedLineIsNeverOK"}},
	}},
}

// Each guarantee of the table is still in its comment, and has a test.
func TestGuaranteesOfTheTableAreInTheComments(t *testing.T) {
	t.Parallel()
	packages := map[string]map[string]string{}
	for _, c := range guaranteeComments {
		if packages[c.dir] == nil {
			packages[c.dir] = readDocComments(t, c.dir)
		}
		comment := strings.Join(strings.Fields(packages[c.dir][c.name]), " ")
		for _, g := range c.guarantees {
			require.Contains(t, comment, g.quote, "%q is not in the comment of %s in %s", g.name, c.name, c.dir)
			require.NotEmpty(t, g.tests, "%q has no test", g.name)
		}
	}
}

// readDocComments returns the comments of the package in a directory of the repository, and of its functions and
// methods, by the names that guaranteeComments uses.
func readDocComments(t *testing.T, dir string) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("../..", dir, "*.go"))
	require.NoError(t, err)
	comments := map[string]string{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		require.NoError(t, err)
		comments["package"] += file.Doc.Text()
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok {
				comments[receiverPrefix(f)+f.Name.Name] += f.Doc.Text()
			}
		}
	}
	return comments
}

// receiverPrefix returns "T." for a method of T or *T, and "" for a function.
func receiverPrefix(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return ""
	}
	receiver := f.Recv.List[0].Type
	if pointer, ok := receiver.(*ast.StarExpr); ok {
		receiver = pointer.X
	}
	return types.ExprString(receiver) + "."
}
