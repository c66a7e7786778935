package message

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/ports"
)

// Describe formats a request, including its keys, for the trace.
func Describe(to ports.StoreID, hdr *ports.Header, req ports.Request) string {
	head := fmt.Sprintf("s%d %s r%d.%d", to, req.Verb().Command().Name, hdr.Region.ID, hdr.Region.Epoch.Version)
	if hdr.Via.Store != 0 {
		head += fmt.Sprintf(" via s%d", hdr.Via.Store)
	}
	switch r := req.(type) {
	case *ports.GetRequest:
		return fmt.Sprintf("%s %q at %s", head, r.Key, FormatTS(r.TS))
	case *ports.BatchGetRequest:
		return fmt.Sprintf("%s %q at %s", head, r.Keys, FormatTS(r.TS))
	case *ports.ScanRequest:
		return fmt.Sprintf("%s [%q, %q) limit %d at %s", head, r.Range.Start, r.Range.End, r.Limit, FormatTS(r.TS))
	case *ports.PrewriteRequest:
		return fmt.Sprintf("%s start %s primary %q keys%s", head, FormatTS(r.StartTS), r.Primary,
			describeMutations(r.Mutations))
	case *ports.PessimisticLockRequest:
		if r.Upgrade {
			head += " upgrade"
		}
		return fmt.Sprintf("%s start %s for update %s primary %q keys%s", head, FormatTS(r.StartTS),
			FormatTS(r.ForUpdateTS), r.Primary, describeMutations(r.Mutations))
	case *ports.CommitRequest:
		return fmt.Sprintf("%s start %s commit %s %q", head, FormatTS(r.StartTS), FormatTS(r.CommitTS), r.Keys)
	case *ports.BatchRollbackRequest:
		return fmt.Sprintf("%s start %s %q", head, FormatTS(r.StartTS), r.Keys)
	case *ports.CheckTxnStatusRequest:
		return fmt.Sprintf("%s start %s primary %q caller %s current %s rollback %t", head, FormatTS(r.LockTS), r.Primary,
			FormatTS(r.CallerStartTS), FormatTS(r.CurrentTS), r.RollbackIfNotExist)
	case *ports.ResolveLockRequest:
		if r.StartTS == 0 {
			for _, t := range r.Txns {
				head += fmt.Sprintf(" start %s commit %s", FormatTS(t.StartTS), FormatTS(t.CommitTS))
			}
			return head
		}
		return fmt.Sprintf("%s start %s commit %s %q", head, FormatTS(r.StartTS), FormatTS(r.CommitTS), r.Keys)
	}
	return head + describeRaw(req)
}

func describeMutations(list []ports.Mutation) string {
	var text strings.Builder
	for i := range list {
		fmt.Fprintf(&text, " %q", list[i].Key)
	}
	return text.String()
}

func describeRaw(req ports.Request) string {
	switch r := req.(type) {
	case *ports.RawGetRequest:
		return fmt.Sprintf(" %q", r.Key)
	case *ports.RawPutRequest:
		return fmt.Sprintf(" %q=%s", r.Key, quote(r.Value))
	case *ports.RawDeleteRequest:
		return fmt.Sprintf(" %q", r.Key)
	case *ports.RawCompareAndSwapRequest:
		if r.PreviousAbsent {
			return fmt.Sprintf(" %q absent → %s", r.Key, quote(r.Value))
		}
		return fmt.Sprintf(" %q %s → %s", r.Key, quote(r.Previous), quote(r.Value))
	case *ports.RawScanRequest:
		return fmt.Sprintf(" [%q, %q) limit %d", r.Range.Start, r.Range.End, r.Limit)
	}
	return describeFields(reflect.ValueOf(req).Elem())
}

// DescribeReply formats a reply for the trace.
func DescribeReply(reply ports.Reply) string {
	if f := reply.Region(); f != nil {
		return describeRegionError(f)
	}
	head := reply.Verb().Command().Name
	switch r := reply.(type) {
	case *ports.GetReply:
		if r.NotFound && r.Err == nil {
			return head + " not found"
		}
		return fmt.Sprintf("%s %s%s", head, quote(r.Value), describeError(r.Err))
	case *ports.BatchGetReply:
		return fmt.Sprintf("%s %d pairs%s", head, len(r.Pairs), describeError(r.Err))
	case *ports.ScanReply:
		return fmt.Sprintf("%s %d pairs%s", head, len(r.Pairs), describeError(r.Err))
	case *ports.PrewriteReply:
		if r.OnePCCommitTS != 0 {
			head += " committed at " + FormatTS(r.OnePCCommitTS)
		}
		return head + describeErrors(r.Errors)
	case *ports.CommitReply:
		return fmt.Sprintf("%s %s%s", head, FormatTS(r.CommitTS), describeError(r.Err))
	case *ports.BatchRollbackReply:
		return head + describeError(r.Err)
	case *ports.CheckTxnStatusReply:
		return fmt.Sprintf("%s ttl %d commit %s%s%s", head, r.TTL, FormatTS(r.CommitTS), actionTexts[r.Action],
			describeError(r.Err))
	case *ports.ResolveLockReply:
		return head + describeError(r.Err)
	case *ports.RawGetReply:
		return fmt.Sprintf("%s %s%s", head, quote(r.Value), r.Text)
	case *ports.RawWriteReply:
		return head + r.Text
	case *ports.RawScanReply:
		return fmt.Sprintf("%s %d pairs", head, len(r.Pairs))
	case *ports.RawCompareAndSwapReply:
		return fmt.Sprintf("%s swapped %t found %s%s", head, r.Succeeded, quote(r.Previous), r.Text)
	}
	return head + describeFields(reflect.ValueOf(reply).Elem())
}

func describeErrors(list []ports.KeyError) string {
	text := ""
	for i := range list {
		text += describeError(&list[i])
	}
	return text
}

func describeError(e *ports.KeyError) string {
	if e == nil {
		return ""
	}
	if e.Kind == ports.KeyLocked {
		return fmt.Sprintf(" locked %q by %s", e.Lock.Key, FormatTS(e.Lock.StartTS))
	}
	return fmt.Sprintf(" %s %q", keyErrorNames[e.Kind], e.Key)
}

func describeRegionError(f *ports.RegionFault) string {
	text := regionErrorNames[f.Kind]
	if f.Leader.ID != 0 {
		text += fmt.Sprintf(", s%d leads", f.Leader.Store)
	}
	for i := range f.Regions {
		r := &f.Regions[i]
		text += fmt.Sprintf(" r%d.%d", r.ID, r.Epoch.Version)
	}
	if f.Deadline {
		text += ", deadline exceeded"
	}
	return text
}

var actionTexts = [...]string{
	ports.ActionNone: "", ports.ActionTTLExpireRollback: " expired, rolled back",
	ports.ActionLockNotExistRollback: " no lock, rolled back", ports.ActionMinCommitTSPushed: " pushed",
	ports.ActionTTLExpirePessimisticRollback: " expired, lock released",
	ports.ActionLockNotExistDoNothing:        " no lock",
}

var lockKindNames = map[ports.LockKind]string{
	ports.KindPut: "put", ports.KindDelete: "delete", ports.KindLock: "lock", ports.KindRollback: "rollback",
	ports.KindInsert: "insert", ports.KindPessimisticLock: "pessimistic-lock",
	ports.KindCheckNotExists: "check-not-exists", ports.KindSharedLock: "shared-lock",
	ports.KindSharedPessimisticLock: "shared-pessimistic-lock",
}

var keyErrorNames = [...]string{
	ports.KeyErrorNone: "none", ports.KeyErrorOther: "other", ports.KeyLocked: "locked",
	ports.KeyWriteConflict: "write conflict", ports.KeyAlreadyExists: "already exists",
	ports.KeyRetryable: "retryable", ports.KeyAbort: "abort", ports.KeyDeadlock: "deadlock",
	ports.KeyCommitTSExpired: "commit ts expired", ports.KeyTxnNotFound: "txn not found",
	ports.KeyCommitTSTooLarge: "commit ts too large", ports.KeyAssertionFailed: "assertion failed",
	ports.KeyPrimaryMismatch: "primary mismatch", ports.KeyTxnLockNotFound: "txn lock not found",
	ports.KeyUpgradeInFlight: "upgrade in flight", ports.KeySecondUpgrader: "second upgrader",
	ports.KeySharedLockLost: "shared lock lost",
}

var regionErrorNames = [ports.FaultKinds]string{
	"none", "other", "NotLeader", "RegionNotFound", "KeyNotInRegion", "EpochNotMatch", "ServerIsBusy", "StaleCommand",
	"StoreNotMatch", "RaftEntryTooLarge", "MaxTimestampNotSynced", "ReadIndexNotReady", "ProposalInMergingMode",
	"DataIsNotReady", "RegionNotInitialized", "DiskFull", "RecoveryInProgress", "FlashbackInProgress",
	"FlashbackNotPrepared", "IsWitness", "MismatchPeerID", "BucketVersionNotMatch", "UndeterminedResult",
	"IncompatibleRequest",
}

// describeFields formats the non-zero fields of a struct by reflection.
func describeFields(v reflect.Value) string {
	text := ""
	for i := range v.NumField() {
		if f := v.Field(i); !f.IsZero() && f.CanInterface() {
			text += " " + v.Type().Field(i).Name + describeValue(f)
		}
	}
	return text
}

// maxListText is the length, in bytes, after which the text of a list omits the remaining items.
const maxListText = 8 << 10

// quote quotes a value, and omits the end of a long one. A cluster that runs in real time waits for its trace.
func quote(value []byte) string { return `"` + view.Printable(value) + `"` }

func describeValue(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case *ports.KeyError:
		return describeError(x)
	case []ports.KeyError:
		return describeErrors(x)
	case ports.Timestamp:
		return " " + FormatTS(x)
	case ports.LockKind:
		return " " + lockKindNames[x]
	case ports.KeyspaceState:
		return " " + x.String()
	case []byte:
		return " " + quote(x)
	case [][]byte, string:
		return fmt.Sprintf(" %q", x)
	}
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return " none"
		}
		return describeValue(v.Elem())
	case reflect.Struct:
		return " (" + strings.TrimPrefix(describeFields(v), " ") + ")"
	case reflect.Slice:
		var text strings.Builder
		for i := range v.Len() {
			if text.Len() > maxListText {
				fmt.Fprintf(&text, " and %d more", v.Len()-i)
				break
			}
			text.WriteString(describeValue(v.Index(i)))
		}
		return text.String()
	case reflect.Uint8: // traces show other enumerations as numbers, not names
		return fmt.Sprintf(" %d", v.Uint())
	}
	return fmt.Sprintf(" %v", v.Interface())
}

// FormatTS formats a timestamp for the trace as "physical.logical". Only the last seven digits of the physical part are
// shown.
func FormatTS(ts ports.Timestamp) string {
	if ts == ports.MaxTimestamp {
		return "max"
	}
	return fmt.Sprintf("%d.%d", ts.Physical()%10000000, ts.Logical())
}
