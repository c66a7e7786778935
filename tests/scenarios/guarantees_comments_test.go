package scenarios_test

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

// guaranteeComments lists the guarantees that the comments of exported names state in their prose.
var guaranteeComments = []struct {
	// dir is the package's directory. name is a type, a function, a method such as "Txn.Lock", or "package".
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
		{"Automatic retries", "After a conflict it runs fn again", []string{
			"TestNoLostUpdates", "TestUpdateRunsAgainAfterAReadThatIsTooOld",
		}},
		{"Errors abort", "returns the error unchanged", []string{"TestUpdateAbortsOnTheFunctionsError"}},
		{"No retry after an unknown outcome", "never retries after an [Unknown] outcome", []string{
			"TestUpdateDoesNotRetryAnUnknownOutcome",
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
		{"Serializable", "is still true at its commit timestamp", []string{
			"TestSerializablePreventsWriteSkew", "TestAnomaliesOfEachIsolationLevel",
			"TestFailedValidationNamesTheRead",
		}},
		{"Every result counts", "A read counts even after a rollback to a savepoint", []string{
			"TestSerializableValidatesWhatTheApplicationHasSeen",
		}},
		{"Validations make progress", "so that the oldest can commit", []string{
			"TestReadersDoNotStarveAValidation", "TestOldestOfConflictingValidationsCommits",
			"TestFiftyThatCountAndInsertAllFinish", "TestValidationEndsADeadlockWithAPrewrite",
			"TestWritersOfACommonKeyAllFinish", "TestWritersThatReadAndThenLockAllFinish",
		}},
		{"Writers can starve a slow reader", "quick writers can starve a slow transaction", []string{
			"TestSlowReaderCommitsIfItLocksTheKeysThatChange",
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
		{"No unseen overwrites", "overwrites only the value that it last saw", []string{
			"TestOnlyKnownValuesAreOverwritten", "TestEachMethodThatReadsIsRecorded",
			"TestOpenScanFollowsALatePessimistic", "TestMarkBeforeALatePessimisticIsProtected",
		}},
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
		{"Mutual exclusion", "No other transaction can modify the keys meanwhile", []string{"TestLocksExcludeOthers"}},
		{"Deadlock detection", "One transaction in a deadlock fails with [ErrDeadlock]", []string{
			"TestDeadlockIsReportedAndRetried",
		}},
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
		{"Shared locks block writers", "cannot change until its last holder has ended", []string{
			"TestExclusiveLockWaitsForAllSharedLocks", "TestWriterDoesNotStarveBehindSharedLocks",
		}},
		{"Deadlocks on TiKV 8.5", "even if there is no deadlock", []string{
			"TestDeadlockThroughSharedLockEnds", "TestLongWaitForSharedLockIsNoDeadlockWithoutLocks",
		}},
	}},
	{"app", "ReplicaRead", []quotedGuarantee{
		{"Replica failover", "the read does not fail", []string{"TestReplicaReadFailsOverAfterASnapshotTimeout"}},
		{"Replica reads", "The results are the same as the leader's", []string{
			"TestEachReplicaPolicyReadsFromItsReplicas", "tests/simrun/run/TestReplicaReadsUnderFaults",
		}},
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
		{"Pipelined atomicity", "the writes take effect atomically at the commit", []string{
			"TestPipelinedReadsItsWritesAndCommitsAtomically", "TestAbandonedPipelinedTransactionLeavesNothing",
		}},
		{"Bounded memory", "at most [BufferSize] bytes are in memory", []string{"TestPipelinedBufferIsBounded"}},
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
		{"Keyspace isolation", "clients of other keyspaces cannot see them", []string{"TestKeyspacesAreIsolated"}},
		{"Both kinds of keys", "one client serves both transactional and raw keys", []string{
			"TestKeyspacesAreIsolated",
		}},
	}},
	{"app", "Admin.Flashback", []quotedGuarantee{
		{"No flashback past GC", "and changes nothing, if GC has passed", []string{
			"TestFlashbackBelowTheSafePointChangesNothing",
		}},
		{"Flashback restores the range", "it gets its old values back", []string{
			"TestFlashbackRestoresOnlyItsRange", "TestFlashbackRestoresItsRangeUnderFaults",
			"TestFlashbackKeepsEarlierCommitsAtomic",
		}},
		{"No false success", "never reports success without having restored", []string{
			"TestFlashbackVerifiesOpenRegions",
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
	{"app", "Client.Get", []quotedGuarantee{
		{"Latest value", "It sees every commit that was acknowledged", []string{
			"TestAcknowledgedCommitsAreVisibleToAllClients", "TestGetRequestsNoTimestamp",
			"TestGetSeesAnAsyncCommitThatHasLeftOnlyLocks", "TestGetCanSeeTheReadOnlyAnomalyAndViewCannot",
		}},
	}},
	{"app", "ReadCommitted", []quotedGuarantee{
		{"Read committed", "never wait for a transaction", []string{"TestReadCommittedIgnoresLocksUnlessChecked"}},
	}},
	{"app", "Client.Follow", []quotedGuarantee{
		{"A current copy", "the copy equals a scan at Through", []string{
			"TestFollowSurvivesGCAndOutagesDuringItsSnapshot", "TestFollowBacksOffIfEachCommitIsTooLarge",
		}},
	}},
	{"app", "Raw", []quotedGuarantee{
		{"Linearizable keys", "Reads and writes of one key are linearizable", []string{"TestAtomicSwapsLoseNoUpdate"}},
		{"No write is sent twice", "is never sent again", []string{
			"TestRawWriteThatMayArriveLateIsNotSentAgain", "TestRawPutWithLostReplyDoesNotUndoADelete",
		}},
		{"Unknown writes can arrive late", "undo the same caller's next write", []string{
			"TestUnknownRawWriteUndoesTheNextUnlessBothAreSwaps",
		}},
	}},
	{"app", "TTL", []quotedGuarantee{
		{"No early expiry", "A pair lives at least that long", []string{"TestRawKeyLivesForItsTTL"}},
	}},
	{"app", "Raw.BatchPut", []quotedGuarantee{
		{"Batches are not atomic", "The call is not atomic", []string{"TestRawBatchIsNotAtomic"}},
	}},
	{"app", "Client", []quotedGuarantee{
		{"One kind of keys", "serves only the kind that it is first used for", []string{
			"app/TestFirstUseFixesKeyKind",
		}},
	}},
	{"app", "Admin.GC", []quotedGuarantee{
		{"GC keeps live data", "keeps every version that a younger snapshot can see", []string{
			"TestGCDropsOnlyVersionsBelowTheSafePoint", "TestGCResolvesLocks", "TestGCRollsBackOldTransactions",
		}},
	}},
	{"app", "Admin.ServeGC", []quotedGuarantee{
		{"One collector at a time", "each round normally runs in only one of them", []string{
			"TestServeGCRunsEachRoundInOneProcess",
		}},
	}},
	{"app", "Snapshot.Hold", []quotedGuarantee{
		{"Holds", "the snapshot stays readable until [Hold.Release]", []string{
			"TestHoldKeepsASnapshotReadableUntilReleased", "TestTransactionWithHoldOutlivesGC",
			"TestHeldSnapshotsStayReadableDuringGC", "TestExpiredBarriersDoNotBlockGC",
		}},
	}},
	{"app", "Admin.SetBarrier", []quotedGuarantee{
		{"GC barriers", "Until the barrier expires or is deleted", []string{"TestBarrierBlocksGC"}},
	}},
	{"app", "Admin.DeleteRange", []quotedGuarantee{
		{"Deleting all versions", "no snapshot sees any key of the range", []string{
			"TestAdminDeleteRangeRemovesAllVersions", "TestRemovingARangeKeepsCommittedWritesOutsideIt",
		}},
		{"Backups and feeds", "Backups and feeds cannot see the call", []string{
			"app/backup/TestExportsHaveNoRemovedKeys", "app/backup/TestDestroyRangeIsBlockedByABackup",
			"app/feed/TestVersionsStayUntilTheFeedHasAppliedTheirDeletion",
			"app/dump/TestRunningDumpBlocksTheRemovalOfItsKeys",
		}},
	}},
	{"app", "Admin.DestroyRange", []quotedGuarantee{
		{"Destroying a range", "destroys nothing that a snapshot can still read", []string{
			"TestDestroyRangeIsBlockedUntilGCHasPassed", "TestRemovingARangeKeepsCommittedWritesOutsideIt",
		}},
	}},
	{"app", "WithResourceGroup", []quotedGuarantee{
		{"Shared quota", "a group's clients get its quota", []string{
			"TestClientsShareAQuota", "TestBurstsStayWithinTheQuota",
		}},
		{"Fair shares", "each gets within 25 % of quota/N", []string{
			"TestEqualClientsGetEqualShares", "TestClosedClientsGiveTheirSharesBack",
		}},
	}},
	{"app/dump", "Write", []quotedGuarantee{
		{"A dump is a snapshot", "the dump is a snapshot however long it takes", []string{
			"app/dump/TestDumpIsSnapshotAndOutlastsGC", "app/dump/TestDumpFailsIfACollectorIgnoresItsBarrier",
		}},
		{"Exact round trip", "restores every pair that Write writes, byte for byte", []string{
			"app/dump/TestRoundTripKeepsEveryByte",
		}},
	}},
	{"app/dump", "Load", []quotedGuarantee{
		{"Damaged dumps are rejected", "reads the whole input before the first write", []string{
			"app/dump/TestDefectWritesNothingUnlessDumpComesFromPipe", "app/dump/TestFailedDumpHasNoLastLine",
		}},
		{"No accidental overwrites", "fails with a [*NotEmptyError] before the first write", []string{
			"app/dump/TestOtherDataInRangeNeedsOverwrite",
		}},
		{"Interrupted loads can be repeated", "repeating the call finishes the load", []string{
			"app/dump/TestKilledLoadIsFinishedByRepeatingIt",
		}},
		{"A restore never leaves less", "has its old value or the input's", []string{
			"app/dump/TestReplaceNeverLeavesLess",
		}},
		{"An import is right, or says so", "a malformed or ambiguous line", []string{
			"app/dump/TestTablesLoadExactlyOrSaySo",
		}},
	}},
	{"app/audit", "package", []quotedGuarantee{
		{"Gaps are not anomalies", "reports no anomaly just because", []string{
			"app/audit/TestGapLeavesReadsUndecided", "app/audit/TestForeignKeysAreSkipped",
		}},
		{"No result from damaged records", "which is then not OK", []string{"app/audit/TestDamagedLineIsNeverOK"}},
		{"Anomalies are reported", "for violations of snapshot isolation", []string{
			"app/audit/TestAnomaliesAreClassified", "TestAuditNoticesKeyThatScanMisses",
		}},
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

// readDocComments returns the comments of the package in a directory of the repository, and of its types,
// functions and methods, by the names that guaranteeComments uses.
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
			switch d := decl.(type) {
			case *ast.FuncDecl:
				comments[receiverPrefix(d)+d.Name.Name] += d.Doc.Text()
			case *ast.GenDecl:
				if d.Tok == token.TYPE {
					comments[d.Specs[0].(*ast.TypeSpec).Name.Name] += d.Doc.Text()
				}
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
