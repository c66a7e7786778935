package coretest

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// Must returns v, or panics with err.
func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Number parses a decimal number.
func Number(text string) uint64 { return Must(strconv.ParseUint(text, 10, 64)) }

// MS returns the timestamp with the given physical part in milliseconds.
func MS(physical int64) ports.Timestamp { return ports.ComposeTimestamp(physical, 0) }

// TS parses a timestamp.
func TS(text string) ports.Timestamp {
	if text == "max" {
		return ports.MaxTimestamp
	}
	physical, logical, _ := strings.Cut(strings.TrimPrefix(text, "T"), "+")
	return ports.ComposeTimestamp(int64(Number(physical)), int64(Number("0"+logical)))
}

var bigNumber = regexp.MustCompile(`\b[1-9]\d{5,19}\b`)

// shortenTimestamps rewrites the timestamps in text in the notation of scripts.
func shortenTimestamps(text string) string {
	return bigNumber.ReplaceAllStringFunc(text, func(s string) string {
		n, err := strconv.ParseUint(s, 10, 64)
		switch ts := ports.Timestamp(n); {
		case err != nil:
			return s
		case ts == ports.MaxTimestamp:
			return "max"
		case ts.Logical() > 0:
			return fmt.Sprintf("T%d+%d", ts.Physical(), ts.Logical())
		default:
			return fmt.Sprintf("T%d", ts.Physical())
		}
	})
}

// Keys converts strings to keys.
func Keys(names ...string) (keys [][]byte) {
	for _, name := range names {
		keys = append(keys, []byte(name))
	}
	return keys
}

// Cache returns a region cache with regions in the notation of [smtest.ParseRegion].
func Cache(regions ...string) (view smtest.Regions) {
	for _, text := range regions {
		view = append(view, smtest.Entry(text))
	}
	return view
}

// ManyRegions returns a cache of n regions on store 1, and one key in each.
func ManyRegions(n int) (view smtest.Regions, keys [][]byte) {
	for i := range n {
		view = append(view, smtest.Entry(fmt.Sprintf("%d:1.1 [k%04d,k%04d) %d@1*", i+1, i, i+1, i+1)))
		keys = append(keys, view[i].Range.Start)
	}
	return view, keys
}

// Region parses a region that is written without spaces, as "2:3.1/a/m/21@1*,22@2" or "2:3.1/a,m/21@1*,22@2".
func Region(text string) ports.Region {
	version, rest, _ := strings.Cut(text, "/")
	i := strings.IndexAny(rest, "/,")
	end, peers, _ := strings.Cut(rest[i+1:], "/")
	return Must(smtest.ParseRegion(fmt.Sprintf("%s [%s,%s) %s", version, rest[:i], end,
		strings.ReplaceAll(peers, ",", " "))))
}

// Lock parses a lock such as "key<primary@T10". These attributes may follow, each after a comma: ttl=3000, size=600,
// fu=T12, pessimistic, shared, async and file. "key{lock|lock}" is a set of shared locks.
func Lock(text string) ports.Lock {
	if name, members, ok := strings.Cut(strings.TrimSuffix(text, "}"), "{"); ok {
		l := ports.Lock{Key: []byte(name)}
		for member := range strings.SplitSeq(members, "|") {
			l.Shared = append(l.Shared, Lock(member))
		}
		return l
	}
	fields := strings.Split(text, ",")
	name, rest, _ := strings.Cut(fields[0], "<")
	primary, start, _ := strings.Cut(rest, "@")
	l := ports.Lock{Key: []byte(name), Primary: []byte(primary), StartTS: TS(start), TTL: 3000, TxnSize: 1}
	for _, field := range fields[1:] {
		switch name, value, _ := strings.Cut(field, "="); name {
		case "ttl":
			l.TTL = Number(value)
		case "size":
			l.TxnSize = Number(value)
		case "fu":
			l.ForUpdateTS = TS(value)
		case "pessimistic":
			l.Kind = ports.KindPessimisticLock
		case "shared":
			l.Kind = ports.KindSharedLock
		case "async":
			l.UseAsyncCommit = true
		case "file":
			l.IsTxnFile = true
		default:
			panic("unknown field of a lock: " + field)
		}
	}
	return l
}

var faultNames = [ports.FaultKinds]string{
	"None", "Other", "NotLeader", "RegionNotFound", "KeyNotInRegion", "EpochNotMatch", "ServerIsBusy", "StaleCommand",
	"StoreNotMatch", "RaftEntryTooLarge", "MaxTimestampNotSynced", "ReadIndexNotReady", "ProposalInMergingMode",
	"DataIsNotReady", "RegionNotInitialized", "DiskFull", "RecoveryInProgress", "FlashbackInProgress",
	"FlashbackNotPrepared", "IsWitness", "MismatchPeerID", "BucketVersionNotMatch", "UndeterminedResult",
	"IncompatibleRequest",
}

// FaultName returns the name of a region error in scripts.
func FaultName(kind ports.FaultKind) string { return faultNames[kind] }

// ParseRegionError parses a reply with a region error: "NotLeader hint=12@2", "ServerIsBusy wait=50ms backoff=1s
// deadline", "Other text=two_words", or "EpochNotMatch" with regions in the notation of [Region].
func ParseRegionError(args []string) ports.Event {
	kind := slices.Index(faultNames[:], args[0])
	if kind < 0 {
		panic("unknown region error: " + args[0])
	}
	f := ports.RegionFault{Kind: ports.FaultKind(kind)}
	for _, arg := range args[1:] {
		switch name, value, _ := strings.Cut(arg, "="); name {
		case "hint":
			Must(fmt.Sscanf(value, "%d@%d", &f.Leader.ID, &f.Leader.Store))
		case "wait":
			f.Wait = Must(time.ParseDuration(value))
		case "backoff":
			f.Backoff = Must(time.ParseDuration(value))
		case "deadline":
			f.Deadline = true
		case "text":
			f.Text = strings.ReplaceAll(value, "_", " ")
		default:
			f.Regions = append(f.Regions, Region(arg))
		}
	}
	return RegionError(f)
}

var rollbackActions = map[string]ports.TxnAction{
	"none": ports.ActionNone, "expired": ports.ActionTTLExpireRollback, "missing": ports.ActionLockNotExistRollback,
	"unlocked": ports.ActionTTLExpirePessimisticRollback, "nothing": ports.ActionLockNotExistDoNothing,
}

// ParseStatus parses a CheckTxnStatus reply: "committed T20", "rolledback [expired]", "alive 3000 [pushed] [async]",
// "pushed 3000", "absent", "mismatch [lock]" or "error". "async=T20/k/m" adds min_commit_ts and the secondaries.
func ParseStatus(args []string) ports.Event {
	r := &ports.CheckTxnStatusReply{}
	switch args[0] {
	case "committed":
		r.CommitTS = TS(args[1])
	case "rolledback":
		action, known := rollbackActions[append(args, "expired")[1]]
		if r.Action = action; !known {
			panic("unknown action: " + args[1])
		}
	case "alive", "pushed":
		r.TTL = Number(args[1])
		r.Lock = &ports.Lock{TTL: r.TTL}
		if slices.Contains(args, "pushed") {
			r.Action = ports.ActionMinCommitTSPushed
		}
		r.Lock.UseAsyncCommit = strings.HasPrefix(args[len(args)-1], "async")
		if list, ok := strings.CutPrefix(args[len(args)-1], "async="); ok {
			fields := strings.Split(list, "/")
			r.Lock.MinCommitTS, r.Lock.Secondaries = TS(fields[0]), Keys(fields[1:]...)
		}
	case "absent":
		r.Err = &ports.KeyError{Kind: ports.KeyTxnNotFound}
	case "mismatch":
		r.Err = &ports.KeyError{Kind: ports.KeyPrimaryMismatch}
		if len(args) > 1 {
			r.Err.Lock = Lock(args[1])
		}
	case "error":
		r.Err = &ports.KeyError{Kind: ports.KeyErrorOther, Text: "no"}
	default:
		panic("unknown status: " + args[0])
	}
	return Reply(r)
}

var codeNames = map[sm.FailureCode]string{
	sm.FailCancelled: "cancelled", sm.FailDeadline: "deadline", sm.FailRejected: "rejected", sm.FailConflict: "conflict",
	sm.FailKeyExists: "key exists", sm.FailTxnAborted: "rolled back by another operation", sm.FailTxnTooOld: "too old",
	sm.FailTooOld: "below the safe point", sm.FailLost: "no answer", sm.FailLocked: "locked",
	sm.FailLockTimeout: "waited for too long", sm.FailDeadlock: "deadlock", sm.FailAssertion: "assertion",
	sm.FailUnsupported: "unsupported", sm.FailMisuse: "misuse", sm.FailProtocol: "protocol",
}

// CodeName returns the name of a failure code in transcripts.
func CodeName(code sm.FailureCode) string { return codeNames[code] }
