package explore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// commentOnReads returns a transcript comment with the values that a step delivers, or "" if it delivers none.
func commentOnReads(s *state, st step) string {
	if st.kind != stepArrive {
		return ""
	}
	it := s.clients[st.client].client.items[st.item]
	reads := readsOf(it.request.body, it.reply.body)
	if len(reads) == 0 {
		return ""
	}
	return fmt.Sprintf("# %s reads %s", memberName(int(st.client)), strings.Join(reads, ", "))
}

// readsOf describes each key whose value or existence a reply reports.
func readsOf(req ports.Request, body ports.Reply) []string {
	if body.Region() != nil {
		return nil
	}
	switch r := body.(type) {
	case *ports.GetReply:
		if r.Err == nil {
			return []string{readText(req.(*ports.GetRequest).Key, r.Value, !r.NotFound)}
		}
	case *ports.BatchGetReply:
		return pairReads(r.Pairs, req.(*ports.BatchGetRequest).Keys)
	case *ports.ScanReply:
		return pairReads(r.Pairs, nil)
	case *ports.PessimisticLockReply:
		if len(r.Errors) == 0 {
			return lockReads(req.(*ports.PessimisticLockRequest), r)
		}
	}
	return nil
}

// pairReads describes the pairs without an error, and the requested keys that are absent.
func pairReads(pairs []ports.Pair, requested [][]byte) (reads []string) {
	for _, p := range pairs {
		if p.Err == nil {
			reads = append(reads, readText(p.Key, p.Value, true))
		}
	}
	for _, k := range requested {
		if !slices.ContainsFunc(pairs, func(p ports.Pair) bool { return slices.Equal(p.Key, k) }) {
			reads = append(reads, readText(k, nil, false))
		}
	}
	return reads
}

func lockReads(q *ports.PessimisticLockRequest, r *ports.PessimisticLockReply) (reads []string) {
	for i, absent := range r.NotFounds {
		var value []byte
		if q.ReturnValues {
			value = r.Values[i]
		}
		reads = append(reads, readText(q.Mutations[i].Key, value, !absent))
	}
	for i, l := range r.Results {
		if q.ReturnValues || q.CheckExistence || l.Kind == ports.LockResultWithConflict {
			reads = append(reads, readText(q.Mutations[i].Key, l.Value, l.Existence))
		}
	}
	return reads
}

// readText describes the read of a key. Programs write no empty values, so value is empty only if it was not read.
func readText[T string | []byte](key, value T, found bool) string {
	switch {
	case !found:
		return fmt.Sprintf("%s as absent", key)
	case len(value) == 0:
		return fmt.Sprintf("%s as present", key)
	}
	return fmt.Sprintf("%s = %q", key, value)
}
