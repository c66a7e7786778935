package calls

import (
	"context"
	"strings"

	"github.com/tikvx/tikvx/app"
)

// Call checks one call of the API, or a few that belong together.
type Call struct {
	// names lists the functions and methods that get the range, separated by spaces.
	names string
	keys  keyKind
	// writes is set if the call changes the data. needsDir is set if it uses files or goroutines.
	writes, needsDir bool
	run              func(ctx context.Context, t *Target, r app.KeyRange) error
}

// String returns the first of the call's names.
func (c Call) String() string { return strings.Fields(c.names)[0] }

// keyKind is the kind of keys that a call works on.
type keyKind int

const (
	txnKeys keyKind = iota
	rawKeys
	anyKeys
)

// all returns all calls. TestNoCallIsLeftOut compares their names with the API.
func all() []Call {
	return []Call{
		{names: "app.Snapshot.Scan app.Range app.Snapshot.Iterator app.Snapshot.ScanVersions", run: scanSnapshot},
		{names: "app.Txn.Scan app.Txn.Iterator app.Txn.Writes app.Savepoint.Before", run: scanTxn},
		{names: "app.Raw.Scan app.Raw.Iterator app.Raw.ScanRanges", keys: rawKeys, run: scanRaw},
		{names: "app.Raw.Checksum", keys: rawKeys, run: checksum},
		{names: "app.Raw.Coprocessor", keys: rawKeys, run: runPlugin},
		{names: "query.Coprocess", run: coprocess},
		{names: "query.Direct.Locate", run: locate},
		{names: "query.Direct.Assign", run: assign},
		{names: "app.WithPreload", keys: anyKeys, run: preload},
		{names: "app.Admin.Regions app.Admin.Buckets", keys: anyKeys, run: listRegions},
		{names: "app.Admin.ForEachRegion", keys: anyKeys, run: forEachRegion},
		{names: "app.Admin.Locks app.Admin.ResolveLocks", run: listLocks},
		{names: "app.Admin.EstimateGarbage", run: estimateGarbage},
		{names: "lease.ListRange lease.PruneRange app.Within", run: listLeases},
		{names: "app.Client.Watch", writes: true, run: watch},
		{names: "app.Client.Follow", writes: true, run: follow},
		{names: "app.Client.WaitForChange", writes: true, run: waitForChange},
		{names: "app.Txn.DeleteRange", writes: true, run: deleteInTxn},
		{names: "app.Client.DeleteRange", writes: true, run: deleteInBatches},
		{names: "app.Raw.DeleteRange", keys: rawKeys, writes: true, run: deleteRaw},
		{names: "app.Admin.DeleteRange", writes: true, run: deleteVersions},
		{names: "app.Admin.DestroyRange", writes: true, run: destroy},
		{names: "app.access.ArchivedKeyspace", run: findArchivedKeyspace},
		{names: "app.access.ClearLocks", run: clearLocks},
		{names: "app.Admin.Flashback app.Admin.EndFlashback", writes: true, run: flashBack},
		{names: "app.Admin.ResumeFlashback", writes: true, run: resumeFlashback},
		{names: "app.Admin.CancelFlashback", writes: true, run: cancelFlashback},
		{names: "dump.Write", keys: anyKeys, needsDir: true, run: writeDump},
		{names: "dump.Load", keys: anyKeys, writes: true, needsDir: true, run: loadDump},
		{names: "feed.Start feed.Run app.access.CheckWatch", writes: true, needsDir: true, run: runFeed},
		{names: "backup.Run", writes: true, needsDir: true, run: runBackup},
		{
			names:  "backup.Export backup.ExportToFile backup.OpenExport backup.Changes",
			writes: true, needsDir: true, run: exportBackup,
		},
	}
}
