package message

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/ports"
)

// This file extracts the parts of messages that the events of a picture carry.

// maxListed limits the keys, ranges and pairs of one event.
const maxListed = 1024

// Foreign reports whether a command inspects or resolves the locks of a transaction other than the sender's.
func Foreign(v ports.Verb) bool {
	return v == ports.VerbCheckTxnStatus || v == ports.VerbCheckSecondaryLocks || v == ports.VerbResolveLock
}

// Keys returns the keys and ranges of a request.
func Keys(req ports.Request) (keys []string, ranges [][2]string) {
	all := ports.KeysOf(req)
	all.All(func(key []byte) bool {
		keys = append(keys, view.Printable(key))
		return len(keys) < maxListed
	})
	ports.RangesOf(req).All(func(r ports.KeyRange) bool {
		ranges = append(ranges, [2]string{view.Printable(r.Start), view.Printable(r.End)})
		return len(ranges) < maxListed
	})
	return keys, ranges
}

// pairList collects up to maxListed pairs.
type pairList []view.Pair

func (l *pairList) add(key, value []byte, absent bool) {
	if len(*l) < maxListed {
		*l = append(*l, view.NewPair(key, value, absent))
	}
}

func (l *pairList) addMutations(list []ports.Mutation) {
	for _, m := range list {
		if m.Kind == ports.KindPut || m.Kind == ports.KindInsert || m.Kind == ports.KindDelete {
			l.add(m.Key, m.Value, m.Kind == ports.KindDelete)
		}
	}
}

// addFound adds the pairs of a reply, and then the requested keys that the reply lacks.
func (l *pairList) addFound(pairs []ports.Pair, requested [][]byte) {
	found := map[string]bool{}
	for _, p := range pairs {
		if found[string(p.Key)] = true; p.Err == nil {
			l.add(p.Key, p.Value, false)
		}
	}
	for _, key := range requested {
		if !found[string(key)] {
			l.add(key, nil, true)
		}
	}
}

// Writes returns the writes of a request, and whether the request locks keys for a transaction.
func Writes(req ports.Request) (writes []view.Pair, locks bool) {
	var l pairList
	switch r := req.(type) {
	case *ports.PrewriteRequest:
		l.addMutations(r.Mutations)
		locks = true
	case *ports.FlushRequest:
		l.addMutations(r.Mutations)
		locks = true
	case *ports.PessimisticLockRequest:
		locks = true
	case *ports.RawPutRequest:
		l.add(r.Key, r.Value, false)
	case *ports.RawBatchPutRequest:
		for _, p := range r.Pairs {
			l.add(p.Key, p.Value, false)
		}
	}
	return l, locks
}

// Reads returns the data in a reply that has no error.
func Reads(req ports.Request, reply ports.Reply) []view.Pair {
	var l pairList
	var keys [][]byte
	all := ports.KeysOf(req)
	all.All(func(key []byte) bool {
		keys = append(keys, key)
		return true
	})
	switch r := reply.(type) {
	case *ports.GetReply:
		l.add(keys[0], r.Value, r.NotFound)
	case *ports.RawGetReply:
		l.add(keys[0], r.Value, r.NotFound)
	case *ports.BatchGetReply:
		l.addFound(r.Pairs, keys)
	case *ports.RawBatchGetReply:
		l.addFound(r.Pairs, keys)
	case *ports.ScanReply:
		l.addFound(r.Pairs, nil)
	case *ports.RawScanReply:
		l.addFound(r.Pairs, nil)
	case *ports.PessimisticLockReply:
		for i := range min(len(keys), len(r.Values)) {
			l.add(keys[i], r.Values[i], i < len(r.NotFounds) && r.NotFounds[i])
		}
		if q, ok := req.(*ports.PessimisticLockRequest); ok && q.ReturnValues {
			for i := range min(len(keys), len(r.Results)) {
				l.add(keys[i], r.Results[i].Value, !r.Results[i].Existence)
			}
		}
	}
	return l
}

// ErrorOf describes the first error in a reply. It returns "" if there is none.
func ErrorOf(reply ports.Reply) string {
	if f := reply.Region(); f != nil {
		return describeRegionError(f)
	}
	v := reflect.ValueOf(reply).Elem()
	for i := range v.NumField() {
		if !v.Field(i).CanInterface() {
			continue
		}
		text := ""
		switch x := v.Field(i).Addr().Interface().(type) {
		case **ports.KeyError:
			text = describeError(*x)
		case *[]ports.KeyError:
			text = describeErrors((*x)[:min(len(*x), 1)])
		case *[]ports.Pair:
			for j := 0; j < len(*x) && text == ""; j++ {
				text = describeError((*x)[j].Err)
			}
		case *string:
			if v.Type().Field(i).Name == "Text" {
				text = *x
			}
		}
		if text != "" {
			return strings.TrimSpace(text)
		}
	}
	return ""
}

// Outcome returns the outcome of the request's transaction that a reply shows, or "" if it shows none.
func Outcome(req ports.Request, reply ports.Reply) view.Outcome {
	if reply.Region() != nil {
		return ""
	}
	committed, aborted := false, false
	switch r := reply.(type) {
	case *ports.PrewriteReply:
		committed, aborted = r.OnePCCommitTS != 0, len(r.Errors) > 0 && r.Errors[0].Kind != ports.KeyLocked
	case *ports.CommitReply:
		if committed = r.Err == nil; !committed {
			_, aborted = r.Err.MissingLock()
		}
	case *ports.BatchRollbackReply:
		aborted = r.Err == nil
	case *ports.PessimisticRollbackReply:
		aborted = len(r.Errors) == 0
	case *ports.CheckTxnStatusReply:
		committed = r.CommitTS != 0
		aborted = r.Action == ports.ActionTTLExpireRollback || r.Action == ports.ActionLockNotExistRollback
	case *ports.ResolveLockReply:
		if q, ok := req.(*ports.ResolveLockRequest); ok && r.Err == nil {
			committed, aborted = q.CommitTS != 0, q.CommitTS == 0
		}
	}
	switch {
	case committed:
		return view.Committed
	case aborted:
		return view.Aborted
	}
	return ""
}

// Fields lists the fields of a message that are not zero, one per line, with a line for each struct of a list. msg is a
// pointer to a struct.
func Fields(msg any) string {
	const maxElements = 50
	var b strings.Builder
	v := reflect.ValueOf(msg).Elem()
	for i := range v.NumField() {
		f, name := v.Field(i), v.Type().Field(i).Name
		if !f.CanInterface() {
			continue
		}
		switch header, isHeader := f.Interface().(ports.ReplyHeader); {
		case isHeader && header.Fault != nil:
			fmt.Fprintf(&b, "RegionError: %s %s\n", describeRegionError(header.Fault), header.Fault.Text)
		case isHeader || f.IsZero():
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct:
			for j := range min(f.Len(), maxElements) {
				fmt.Fprintf(&b, "%s[%d]:%s\n", name, j, describeValue(f.Index(j)))
			}
			if f.Len() > maxElements {
				fmt.Fprintf(&b, "%s: and %d more\n", name, f.Len()-maxElements)
			}
		default:
			fmt.Fprintf(&b, "%s:%s\n", name, describeValue(f))
		}
	}
	return b.String()
}
