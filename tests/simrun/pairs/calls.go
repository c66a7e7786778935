package pairs

import (
	"reflect"
	"slices"
	"strings"
)

// target is the kind of value on which a call is made.
type target uint8

const (
	onTxn target = iota
	onSnapshot
	onRaw
	// onClient is a client of transactional keys, and onAnyClient a client of either kind.
	onClient
	onAnyClient
)

// call is an exported call, with the code that makes it and checks its result.
type call struct {
	// names lists the name of the call, followed by those of the other calls that its run function always makes.
	names []string
	on    target
	// takes lists the types of options that the call accepts, and options the names of those options.
	takes   []reflect.Type
	options []string
	run     func(*caller, *step) error
	// weight is the relative frequency with which the call is drawn.
	weight int
}

func newCall(names string, on target, weight int, run func(*caller, *step) error, takes ...reflect.Type) *call {
	c := &call{names: strings.Fields(names), on: on, takes: takes, run: run, weight: weight}
	switch on {
	case onSnapshot:
		c.names, c.takes = append(c.names, "Snapshot.With", "Snapshot.TS"), append(takes, snapshotOption)
	case onRaw:
		c.names, c.takes = append(c.names, "Client.Raw", "Raw.With", "Raw.Limits"), append(takes, rawOption)
	case onTxn, onClient, onAnyClient:
	}
	c.options = optionsOfKind(c.takes...)
	return c
}

// scope returns the features that can be used together in the call. It leaves out sources, the calls that create a
// snapshot.
func (c *call) scope() set {
	s := setOf(c.names...).with(c.options...)
	if c.on == onTxn {
		s = s.with("Txn.Statement")
	}
	return s
}

func (c *call) takesSavepoint() bool { return slices.Contains(c.names, "Txn.Savepoint") }

// openers are the calls that begin a caller's transaction. sources are the calls that create a snapshot.
var (
	openers = []string{"Client.Begin", "Client.Update"}
	sources = []string{
		"Client.Snapshot", "Client.SnapshotAt", "Client.View", "Txn.Snapshot", "Client.StaleTimestamp",
		"Client.TimestampBefore",
	}
)

// calls lists the calls that a caller makes while its transaction is open.
var calls = []*call{
	newCall("Txn.Put", onTxn, 8, (*caller).put),
	newCall("Txn.Insert", onTxn, 2, (*caller).insert),
	newCall("Txn.Delete", onTxn, 2, (*caller).delete),
	newCall("Txn.DeleteRange", onTxn, 1, (*caller).deleteRange),
	newCall("Txn.AssertExists", onTxn, 2, (*caller).assertExists),
	newCall("Txn.AssertAbsent", onTxn, 2, (*caller).assertAbsent),
	newCall("Txn.Get", onTxn, 2, (*caller).get),
	newCall("Txn.GetVersion", onTxn, 1, (*caller).getVersion),
	newCall("Txn.Exists", onTxn, 1, (*caller).exists),
	newCall("Txn.BatchGet", onTxn, 1, (*caller).batchGet),
	newCall("Txn.Scan", onTxn, 2, (*caller).scan, scanOption),
	newCall("Txn.Iterator", onTxn, 1, (*caller).iterate, scanOption),
	newCall("Txn.Lock", onTxn, 4, (*caller).lock, lockOption),
	newCall("Txn.GetForUpdate", onTxn, 4, (*caller).getForUpdate, lockOption),
	newCall("Txn.BatchGetForUpdate", onTxn, 3, (*caller).batchGetForUpdate, lockOption),
	newCall("Txn.Advance", onTxn, 2, (*caller).advance),
	newCall("Txn.Statement", onTxn, 4, (*caller).statement),
	newCall("Txn.Flush", onTxn, 4, (*caller).flush),
	newCall("Txn.ID", onTxn, 1, (*caller).identify),
	newCall("Txn.Len Txn.Size Txn.StartTS Txn.Finished Txn.IsPessimistic Txn.ReadOnly Txn.Written", onTxn, 1,
		(*caller).inspectTxn),
	newCall("Txn.Configure", onTxn, 2, (*caller).configure),
	newCall("Txn.Mark", onTxn, 2, (*caller).mark),
	newCall("Txn.Writes", onTxn, 1, (*caller).listWrites, scanOption),
	newCall("Txn.Savepoint", onTxn, 1, (*caller).savepoint),
	newCall("Savepoint.Rollback Txn.Savepoint", onTxn, 1, (*caller).rollbackToSavepoint),
	newCall("Savepoint.Release Txn.Savepoint", onTxn, 1, (*caller).releaseSavepoint),
	newCall("Savepoint.Writes Txn.Savepoint", onTxn, 1, (*caller).listSinceSavepoint),
	newCall("Savepoint.Before Txn.Savepoint", onTxn, 1, (*caller).listBeforeSavepoint, scanOption),

	newCall("Snapshot.Get", onSnapshot, 1, reading(snapshotGet)),
	newCall("Snapshot.Exists", onSnapshot, 1, reading(snapshotExists)),
	newCall("Snapshot.BatchGet", onSnapshot, 1, reading(snapshotBatchGet)),
	newCall("Snapshot.GetVersion", onSnapshot, 1, reading(snapshotGetVersion)),
	newCall("Snapshot.BatchGetVersions", onSnapshot, 1, reading(snapshotBatchGetVersions)),
	newCall("Snapshot.Scan", onSnapshot, 1, reading(snapshotScan), scanOption),
	newCall("Snapshot.Iterator", onSnapshot, 1, reading(snapshotIterate), scanOption),
	newCall("Snapshot.ScanVersions", onSnapshot, 1, reading(snapshotScanVersions), scanOption),
	newCall("Snapshot.Hold Hold.Release Hold.Lost", onSnapshot, 1, reading(snapshotHold)),
	newCall("Coprocess", onSnapshot, 8, reading(coprocess), planOption),

	newCall("Client.Get", onClient, 1, (*caller).getNewest, snapshotOption),
	newCall("Client.Begin", onClient, 1, (*caller).beginAnother),
	newCall("Client.DeleteRange", onClient, 2, (*caller).deleteOwnRange, rangeOption),
	newCall("Client.Admin", onClient, 2, (*caller).split, splitOption),
	newCall("Client.Ping Client.Timestamp Client.Health Client.Usage Client.Limits Client.Waiting "+
		"Client.CachedRegions Client.FlightRecord Client.Keyspace Client.Done", onAnyClient, 1, (*caller).inspectClient),

	newCall("Raw.Get Raw.TTL", onRaw, 1, onRawKeys(rawGet)),
	newCall("Raw.Put", onRaw, 2, onRawKeys(rawPut), putOption),
	newCall("Raw.Delete", onRaw, 1, onRawKeys(rawDelete)),
	newCall("Raw.CompareAndSwap", onRaw, 2, onRawKeys(rawCompareAndSwap), putOption),
	newCall("Raw.PutIfAbsent", onRaw, 2, onRawKeys(rawPutIfAbsent), putOption),
	newCall("Raw.CompareAndDelete", onRaw, 2, onRawKeys(rawCompareAndDelete)),
	newCall("Raw.BatchGet", onRaw, 1, onRawKeys(rawBatchGet)),
	newCall("Raw.BatchPut", onRaw, 1, onRawKeys(rawBatchPut)),
	newCall("Raw.BatchDelete", onRaw, 1, onRawKeys(rawBatchDelete)),
	newCall("Raw.Scan", onRaw, 1, onRawKeys(rawScan), scanOption),
	newCall("Raw.Iterator", onRaw, 1, onRawKeys(rawIterate), scanOption),
	newCall("Raw.ScanRanges", onRaw, 2, onRawKeys(rawScanRanges), scanOption),
	newCall("Raw.DeleteRange", onRaw, 1, onRawKeys(rawDeleteRange)),
	newCall("Raw.Checksum", onRaw, 1, onRawKeys(rawChecksum)),
	newCall("Raw.Coprocessor", onRaw, 1, onRawKeys(rawPlugin)),
}

// The calls that end a transaction, or follow its end.
var (
	commitCall   = newCall("Txn.Commit", onTxn, 1, (*caller).commit)
	rollbackCall = newCall("Txn.Rollback", onTxn, 1, (*caller).rollback)
	abortCall    = newCall("Client.AbortTxn", onTxn, 1, (*caller).abort)
	resolveCall  = newCall("Client.ResolveOutcome", onTxn, 1, (*caller).resolve)
	closeCall    = newCall("Client.Close", onTxn, 1, (*caller).closeClient)
	closingCalls = []*call{commitCall, rollbackCall, abortCall, resolveCall, closeCall}
)
