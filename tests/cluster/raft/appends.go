package main

import (
	"log"
	"slices"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
)

// checkedAppends drops the Raft appends whose entries were cleared before they were sent.
//
// A leader that is its region's only voter commits an entry at once. unistore then clears the entry after applying it,
// although an append to a learner may still refer to it in the send queue. The learner would panic with "tocommit is
// out of range". That happens in many starts on a busy machine. Raft treats a dropped append as a lost message, and
// sends the entry again from the log.
type checkedAppends struct{ tikvpb.TikvServer }

// BatchRaft implements tikvpb.TikvServer.
func (s checkedAppends) BatchRaft(stream tikvpb.Tikv_BatchRaftServer) error {
	return s.TikvServer.BatchRaft(checkedStream{stream})
}

type checkedStream struct{ tikvpb.Tikv_BatchRaftServer }

// Recv implements tikvpb.Tikv_BatchRaftServer.
func (s checkedStream) Recv() (*tikvpb.BatchRaftMessage, error) {
	batch, err := s.Tikv_BatchRaftServer.Recv()
	if err != nil {
		return nil, err
	}
	batch.Msgs = slices.DeleteFunc(batch.Msgs, func(m *raft_serverpb.RaftMessage) bool {
		cleared := m.Message.GetMsgType() == eraftpb.MessageType_MsgAppend &&
			slices.ContainsFunc(m.Message.Entries, func(e *eraftpb.Entry) bool { return e.Index == 0 || e.Term == 0 })
		if cleared {
			log.Printf("dropped an append with a cleared entry for region %d", m.RegionId)
		}
		return cleared
	})
	return batch, nil
}
