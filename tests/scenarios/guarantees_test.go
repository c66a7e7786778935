package scenarios_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// guarantee links a list item of the manual, or of a comment, to its tests.
type guarantee struct {
	// name is the bold text with which the item begins, without its period.
	name string
	// tests are the names of test functions. A test outside this package is prefixed with its package's directory.
	tests []string
}

// guaranteeSection is a part of the manual, or of a comment, whose list items are guarantees.
type guaranteeSection struct {
	page, heading string
	// guarantees are in the order of the page.
	guarantees []guarantee
}

var guaranteeSections = []guaranteeSection{
	{"guarantees.md", "# Guarantees", guarantees},
	{"../app/txn_batch.go", "# Guarantees", batchGuarantees},
	{"../app/watch.go", "# Guarantees", watchGuarantees},
	{"../app/feed/doc.go", "# Guarantees", feedGuarantees},
	{"../app/table/doc.go", "# Guarantees", tableGuarantees},
	{"../app/lease/doc.go", "# Guarantees", leaseGuarantees},
	{"../app/backup/doc.go", "# Guarantees", backupGuarantees},
	{"../app/query/doc.go", "# Guarantees for engines", engineGuarantees},
	{"transactions.md", "### Cheaper recipes", recipes},
}

// guarantees lists the guarantees of docs/guarantees.md.
var guarantees = []guarantee{
	{"Consistent snapshots", []string{"TestSnapshotReadsAreConsistent"}},
	{"Fresh reads", []string{"TestAcknowledgedCommitsAreVisibleToAllClients"}},
	{"Read your writes", []string{"app/TestTxnReadsItsOwnWrites"}},
	{"Old snapshots", []string{
		"TestOldSnapshotsFail", "TestSafePointCheckDetectsGCImmediately", "TestSnapshotAfterAMachinesSleep",
		"TestOldSnapshotFailsRightAfterARoundWithoutNotice",
	}},
	{"Atomicity", []string{"TestSnapshotReadsAreConsistent"}},
	{"No lost updates", []string{"TestNoLostUpdates"}},
	{"Unique inserts", []string{"TestInsertIsUnique"}},
	{"Reads do not conflict", []string{"TestWriteSkewIsPossible"}},
	{"Cancellation", []string{"app/TestCancelledPrewriteIsAborted", "app/TestCancelledCommitIsUnknown"}},
	{"No quorum", []string{"TestWriteAtALeaderWithoutQuorumIsUnavailable"}},
	{"A commit checks its own outcome", []string{"TestCommitQueriesItsOutcomeAfterAnAmbiguousReply"}},
	{"Locks are cleaned up", []string{"TestClientResolvesItsLocksAfterAnUnknownOutcome"}},
	{"Any process can resolve an outcome", []string{"TestResolveOutcomeDecidesUnknownCommits"}},
	{"Exactly once, with a receipt", []string{"examples/transfer/TestTransfersUnderFaults"}},
	{"All modes are equally safe", []string{
		"TestCommitModeDependsOnSizeAndOptions",
		"TestPessimisticTransactionsUseFastCommits",
	}},
}

// batchGuarantees lists the guarantees in the comment of Client.Batch.
var batchGuarantees = []guarantee{
	{"Each call is isolated", []string{
		"core/batch/TestEveryOrderOfTwoCalls", "core/batch/TestEveryOrderOfThreeCalls",
		"tests/simrun/run/TestBatchesShareCommitsUnderFaults", "TestBatchValidatesTheReadsOfACallThatFollowsAnother",
		"TestBatchCallSeesTheCommitsBeforeIt",
	}},
	{"No result rests on uncommitted writes", []string{
		"TestBatchCallReturnsNothingThatRestsOnAnAbortedWrite", "TestBatchIgnoresAPanicOverUncommittedWrites",
	}},
	{"Trouble stays with its call", []string{
		"TestBatchTroubleFailsNoOtherCall", "TestSlowFunctionsOfAHotKeyFailNoOtherCall",
		"TestCallsOfALockedKeyDoNotHoldUpTheirOtherKeys",
	}},
	{"An unresponsive region blocks all keys of the calls that write to it", []string{
		"TestBatchTroubleFailsNoOtherCall", "TestBatchServesOtherCallsBesideAStreamOfBlockedOnes",
	}},
	{"Calls share an outcome", []string{"TestBatchCallsShareAnUnknownOutcome", "TestBatchCallsKeepTheirOwnDeadlines"}},
}

// watchGuarantees lists the guarantees in the comment of Client.Watch.
var watchGuarantees = []guarantee{
	{"Each change once", []string{"TestWatchYieldsEachChangeOnceInCommitOrder", "TestWatchSurvivesChangesOfTheCluster"}},
	{"Resuming", []string{
		"TestWatchResumesInAnotherClient", "TestWatchBelowTheSafePointIsTooOld",
		"TestFollowThatResumesAcrossAFlashbackStartsOver",
	}},
	{"Locks delay a watch", []string{"TestWatchResolvesTheLocksOfADeadClient", "TestWatchWaitsForALongTransaction"}},
	{"A watch moves", []string{
		"tests/simrun/run/TestWatchesStayWithinTheirBound", "core/watch/TestWatchThatDoesNotMoveSaysWhatItWaitsFor",
		"TestWatchWaitsForALeaderThatOnlyForwardingReaches",
	}},
	{"A bounded buffer", []string{
		"TestSlowWatchStaysWithinItsBufferAndDelaysNoOther",
		"TestCommitThatExceedsTheWatchBufferIsTooLarge",
		"core/watch/TestBacklogCostsAboutOneScanForEachBuffer",
	}},
}

// feedGuarantees lists the guarantees in the comment of package feed.
var feedGuarantees = []guarantee{
	{"Each change is applied once", []string{
		"app/feed/TestEachChangeOnceDespiteKillsRivalsAndGC", "app/feed/TestSearchOfTwoRivalsAndAKill",
	}},
	{"Other effects happen at least once", []string{
		"app/feed/TestEachChangeOnceDespiteKillsRivalsAndGC", "app/feed/TestOutageOfAnotherSystemKeepsTheWatch",
	}},
	{"Only large transactions are divided", []string{
		"app/feed/TestOnlyLargeTransactionsAreDivided", "app/feed/TestExistingPairsComeInPagesBeforeTheChanges",
	}},
	{"GC waits for a feed", []string{
		"app/feed/TestBarrierIsNeverAheadAndLastsForMaxLag", "app/feed/TestBarrierFollowsABacklog",
		"app/feed/TestLostChangesAreAnError",
	}},
	{"Foreign positions are rejected", []string{
		"app/feed/TestRestoredPositionIsRefused", "app/feed/TestOtherDataIsLeftAlone",
	}},
	{"Unseen removals are rejected", []string{"app/feed/TestVersionsStayUntilTheFeedHasAppliedTheirDeletion"}},
	{"Position and effects stay together", []string{
		"app/feed/TestRestoreIsRefusedOrRight", "app/feed/TestEffectsDoNotReachANewClusterAlone",
	}},
}

// tableGuarantees lists the guarantees in the comment of package table.
var tableGuarantees = []guarantee{
	{"Indexes are exact", []string{
		"app/table/TestCallsAgainstMap", "app/table/TestCallsDuringBuild", "app/table/TestDeploymentUnderFaults",
		"app/table/TestSearchOldWriter", "app/table/TestLatePrewrite",
	}},
	{"Tables are restored whole", []string{
		"app/dump/TestAPartOfATableIsNotRestored", "app/dump/TestRecordsDoNotComeBackWithoutTheirIndexes",
		"app/dump/TestOverwriteDoesNotMixTwoStatesOfATable", "app/dump/TestAPartOfATableIsNotDeleted",
	}},
	{"Unique keys", []string{
		"app/table/TestUniqueKeys", "app/table/TestSearchDuplicates", "app/table/TestBuildNamesDuplicates",
	}},
	{"A failed call writes nothing", []string{
		"app/table/TestBadWritesWriteNothing", "app/table/TestPanicInUpdateWritesNothing",
		"app/table/TestWriteInterruptedByAReadIsUndoneAfterIt",
	}},
	{"Outdated code cannot write", []string{
		"app/table/TestRollBackAndForward", "app/table/TestNewTableDuringDeployment", "app/table/TestLatePrewrite",
	}},
	{"Builds can be continued", []string{
		"app/table/TestSearchKilledBuilder", "app/table/TestBuildContinuesAfterDeadlines",
		"app/table/TestEndOfAPassIsStored",
	}},
	{"Unknown fields stay", []string{
		"app/table/TestDeployingANewField", "app/table/TestOnlyMembersThatAreNotZeroAreProtected",
		"app/table/TestALockedRecordKeepsANewerMember",
	}},
	{"Records expire on time", []string{
		"app/table/TestExpiryModel", "app/table/TestExpiredRecordsAreAbsentWithoutASweep",
		"app/table/TestSearchRenewal",
	}},
}

// leaseGuarantees lists the guarantees in the comment of package lease.
var leaseGuarantees = []guarantee{
	{"Fenced writes", []string{
		"app/lease/TestFenceStopsAHolderThatHasNotNoticedItsSuccessor", "app/lease/TestFenceStopsALateOnePhaseCommit",
		"app/lease/TestEveryKindOfTransactionIsFenced", "app/lease/TestFencedTransactionSendsTheRequestsOfAPlainOne",
		"app/lease/TestExpiryIsNoFenceAfterRelease", "app/lease/TestBegunTransactionCannotCommitAfterATakeover",
	}},
	{"Tokens increase", []string{
		"app/lease/TestLeadCampaignsAgainAfterALoss", "app/lease/TestLateRenewalDoesNotReviveAToken",
		"app/lease/TestEveryOrderAndLossOfTwoCandidates",
	}},
	{"The old holder is cancelled first", []string{
		"app/lease/TestContextEndsBeforeASuccessorBeginsDespiteAJumpOfTheClock",
	}},
	{"A healthy holder keeps its lease", []string{
		"app/lease/TestHealthyHolderKeepsItsLeaseDespiteSlowWrites", "app/lease/TestWaitersDoNotDisturbADistantHolder",
	}},
	{"Elections end", []string{
		"app/lease/TestSlowCandidateDoesNotBlockTheElection", "app/lease/TestEachOfManyCandidatesLeadsOnce",
	}},
}

// backupGuarantees lists the guarantees in the comment of package backup.
var backupGuarantees = []guarantee{
	{"An export is exact, or fails", []string{
		"app/backup/TestExportsEqualSnapshotsUnderFaults", "app/backup/TestDamageNeverGivesAWrongExport",
	}},
	{"A reported position is in the folder", []string{
		"app/backup/TestBackupTellsTheTruthInMisbehavingSurroundings", "app/backup/TestLostDirectoryEndsTheBackup"}},
	{"Kills leave no gap", []string{
		"app/backup/TestPowerLossBeforeEachOperation", "app/backup/TestFailedOperationOnlyDelaysTheBackup",
	}},
	{"Retention keeps recent moments", []string{
		"app/backup/TestRetentionKeepsEveryMomentSinceTheHorizon", "app/backup/TestOneClockDeletesNothing"}},
}

// engineGuarantees lists the guarantees that only SQL engines meet.
var engineGuarantees = []guarantee{
	{"Advance starts over", []string{
		"TestAdvanceReadsNewCommitsAndForgetsEarlierReads",
		"TestAdvanceSeesACommitWhoseLockWasPassed",
	}},
	{"A failed statement's reads stay repeatable", []string{
		"TestReadOfAFailedStatementIsRepeatable",
		"TestDecisionThatRestsOnALostLockIsNotCommitted",
		"TestPrimaryKeptForTheTxnIDConflictsOnlyWithARival",
	}},
	{"Marked writes count as reads", []string{
		"TestOmittedEntryThatHidesAChangeAbortsTheTransaction",
		"TestOmittedEntryThatHidesNothingCanBeOverwritten",
	}},
	{"Bounded wait after prewrites", []string{"TestBlindCommitWaitsWithPrewrites"}},
	{"Prewrite deadlocks end", []string{"TestBlindCommitEndsDeadlockOfPrewrites"}},
	{"First locks are served in order", []string{"TestWaitersGetTheLockInCallOrder"}},
	{"Later locks are served in order", []string{
		"TestManyLockWaitersAreServedInOrderAndCheaply",
		"TestDeadlockIsDetectedBehindQueuedWaiters",
	}},
	{"Distant clients do not starve", []string{"TestDistantClientGetsHotKeys"}},
	{"Queued calls are cheap", []string{
		"TestManyLockWaitersAreServedInOrderAndCheaply",
		"TestRequestsPerStatementAreBounded",
	}},
	{"Long waits are cheap", []string{"TestWaitsSendFewRequests"}},
	{"Fair locking in statements", []string{"TestStatementsWaitInOrder", "TestStatementIsFair"}},
	{"A waiting statement keeps its place", []string{"TestStatementKeepsItsPlaceWhenItsWaitIsRenewed"}},
}

// recipes lists the recipes against write skew.
var recipes = []guarantee{
	{"Write back what you read", []string{"TestWriteSkewIsPrevented"}},
	{"Guard key", []string{"TestGuardKeyPreventsWriteSkew"}},
	{"Foreign key", []string{"TestParentWithNewChildIsNotDeleted"}},
	{"Unique index", []string{"TestLockEnforcesAUniqueIndex"}},
}

// Each list item of a section with guarantees has a row in its table, and each row has an item there and a test.
func TestGuaranteesOfThePageAreInTheTable(t *testing.T) {
	t.Parallel()
	listItem := regexp.MustCompile(`(?m)^ *(?:[-*]|\d+\.) (?:\*\*([^*]+)\.\*\*)?.*`)
	for _, s := range guaranteeSections {
		var onPage, inTable []string
		for _, item := range listItem.FindAllStringSubmatch(s.text(t), -1) {
			require.NotEmpty(t, item[1], "a guarantee must begin with a bold name: %s", item[0])
			require.NotContains(t, onPage, item[1], "two guarantees have the same name")
			onPage = append(onPage, item[1])
		}
		for _, g := range s.guarantees {
			require.NotEmpty(t, g.tests, "%q has no test", g.name)
			inTable = append(inTable, g.name)
		}
		require.Equal(t, onPage, inTable, s.page)
	}
}

// text returns the section up to the next heading of the same or a higher level, or to the end of its comment.
func (s guaranteeSection) text(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/" + s.page)
	require.NoError(t, err)
	if strings.HasSuffix(s.page, ".go") {
		page = regexp.MustCompile(`(?m)^[^/\n].*`).ReplaceAll(page, []byte("# Code")) // code ends a section
		page = regexp.MustCompile(`(?m)^// ?`).ReplaceAll(page, nil)
		// A comment has no bold text, so the name of a guarantee is the first sentence of its item.
		page = regexp.MustCompile(`(?m)^  - ([^.\n]+\.)`).ReplaceAll(page, []byte("- **${1}**"))
	}
	_, text, found := strings.Cut(string(page), s.heading)
	require.True(t, found, "%s has no heading %q", s.page, s.heading)
	nextHeading := regexp.MustCompile(fmt.Sprintf(`(?m)^#{1,%d} `, strings.Count(s.heading, "#")))
	return nextHeading.Split(text, 2)[0]
}
