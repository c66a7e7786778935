package run

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// answeredBatch is a batch of merged gets whose reply has reached the client.
type answeredBatch struct {
	at ports.Instant
	ts ports.Timestamp
	// repeats maps each key to the mark that counts if a get of the key is repeated.
	repeats map[string]Mark
}

// watchBatches makes some batches of the reader fail, and counts the ways in which they end. The reader only gets
// single keys, so each BatchGet is a merged one. With oldStores, replies lack commit_ts, as before TiKV 8.5.6.
func (s *hotReadScenario) watchBatches(oldStores bool) {
	w := s.world
	w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) {
		if !w.Healed() && w.Choose(sim.SiteWorkload, 128) == 1 {
			s.Marks[MarkMergedLost]++
			x.Fail(ports.CauseConnection)
			return
		}
		x.OnReply(func(reply ports.Reply) {
			q, isRequest := x.Request.(*ports.BatchGetRequest)
			if r, isReply := reply.(*ports.BatchGetReply); isRequest && isReply {
				s.distort(r, oldStores)
				s.onBatchReply(q, r)
			}
		})
	})
	w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
		// A repeated get is sent while the reply to its batch is delivered, and not by its own task.
		last := &s.lastBatch
		if q, ok := x.Request.(*ports.GetRequest); ok && w.Current() == nil && w.Now() == last.at && q.TS <= last.ts {
			if mark, inBatch := last.repeats[string(q.Key)]; inBatch {
				s.Marks[mark]++
			}
		}
	})
}

// distort makes some locks fail their whole batch, as those in a store's memory do.
func (s *hotReadScenario) distort(r *ports.BatchGetReply, oldStores bool) {
	locked := slices.IndexFunc(r.Pairs, func(p ports.Pair) bool { return p.Err != nil })
	if locked >= 0 && s.world.Choose(sim.SiteWorkload, 8) == 1 {
		r.Err, r.Pairs = r.Pairs[locked].Err, r.Pairs[locked:locked+1]
	}
	for i := 0; oldStores && i < len(r.Pairs); i++ {
		r.Pairs[i].CommitTS = 0
	}
}

func (s *hotReadScenario) onBatchReply(q *ports.BatchGetRequest, r *ports.BatchGetReply) {
	if r.Fault != nil {
		s.Marks[MarkMergedRegionError]++
		return
	}
	repeats := map[string]Mark{}
	s.lastBatch = answeredBatch{s.world.Now(), q.TS, repeats}
	missing := MarkRepeatedAbsent
	if r.Err != nil {
		missing = MarkRepeatedBatch
	}
	for _, key := range q.Keys {
		repeats[string(key)] = missing
	}
	if r.Err != nil {
		return
	}
	if q.NeedCommitTS {
		s.Marks[MarkMergedMixed]++
	} else {
		s.Marks[MarkMerged]++
	}
	for _, p := range r.Pairs {
		switch {
		case p.Err != nil:
			repeats[string(p.Err.Lock.Key)] = MarkRepeatedLocked
		case p.CommitTS == 0:
			repeats[string(p.Key)] = MarkRepeatedOldStore
		default:
			repeats[string(p.Key)] = MarkRepeatedNewer
		}
	}
}
