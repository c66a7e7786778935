package execute

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// A compare-and-swap reads a snapshot, and proposes its write afterwards. Its latch keeps other atomic writes of the
// key out of that interval (src/storage/txn/commands/compare_and_swap.rs). A write without a latch can take effect in
// it, and the swap then overwrites a value that it has not seen:
//
//	swap arrives, and reads ──▶ a write without a latch ──▶ swap is executed, with the value that it has read
//
// The interval is the swap's execution time, so it needs no decision of its own. The read is made only when such a
// write is about to change the key. A swap that is postponed, as in a queue, reads when it is executed.

// beginSwap notes a swap that has arrived at its leader.
func (srv *Server) beginSwap(h *pendingRequest) {
	if h.call.Verb == ports.VerbRawCompareAndSwap && h.term != 0 && !h.duplicate {
		srv.swaps = append(srv.swaps, h)
	}
}

// endSwap forgets a swap that is due for execution.
func (srv *Server) endSwap(h *pendingRequest) {
	if i := slices.Index(srv.swaps, h); i >= 0 {
		srv.swaps = slices.Delete(srv.swaps, i, i+1)
	}
}

// orderSwaps decides what the pending swaps of a raw write's keys read, before that write is executed. They miss a
// write without a latch, and wait for any other.
func (srv *Server) orderSwaps(write ports.Request) {
	for _, h := range srv.swaps {
		switch swap := h.call.Request.(*ports.RawCompareAndSwapRequest); {
		case !writesKey(write, swap.Key):
		case !mvcc.TakesNoLatch(write):
			h.swapRead = nil
		case h.swapRead == nil:
			h.swapRead = &ports.RawGetReply{}
			srv.raw(srv.Engine).Get(&ports.RawGetRequest{Key: swap.Key, CF: swap.CF}, h.swapRead)
		}
	}
}

// writesKey reports whether a key is among the keys or in the ranges of a request.
func writesKey(write ports.Request, key []byte) bool {
	keys := ports.KeysOf(write)
	return !keys.All(func(k []byte) bool { return !bytes.Equal(k, key) }) ||
		!ports.RangesOf(write).All(func(r ports.KeyRange) bool { return !r.Contains(key) })
}

// finishSwap executes a swap that has read its key before another write changed it.
func (srv *Server) finishSwap(h *pendingRequest, reply *ports.RawCompareAndSwapReply) {
	hdr, swap := &h.call.Header, h.call.Request.(*ports.RawCompareAndSwapRequest)
	srv.Regions.Find(hdr.Region.ID).Miss()
	srv.orderSwaps(swap)
	srv.raw(srv.Engine).Versioned(hdr.API == ports.API2).SwapAfterRead(swap, h.swapRead, reply)
}
