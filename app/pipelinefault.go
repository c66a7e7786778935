package app

import "github.com/tikvx/tikvx/ports"

// flushRegionError is the last region error of a flush, not counting errors that only redirect the request.
type flushRegionError struct {
	kind ports.FaultKind
	// flushed is the number of completed flushes when the error arrived. The error belongs to the next flush.
	flushed uint64
}

// recordRegionError stores the region error of a Flush response, if ev carries one.
func (p *flusher) recordRegionError(ev *ports.Event) {
	reply, ok := ev.Reply.(*ports.FlushReply)
	if !ok || reply == nil || reply.Region() == nil {
		return
	}
	kind := reply.Region().Kind
	if kind == ports.FaultNotLeader || kind == ports.FaultEpochNotMatch || kind == ports.FaultRegionNotFound {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.regionErr = flushRegionError{kind: kind, flushed: p.flushed}
}

// withRegionError adds the in-flight flush's last region error to e, if e is the error of a call that timed out before
// the flush did. The caller holds mu.
func (p *flusher) withRegionError(e *Error) *Error {
	f := p.regionErr
	if f.kind != ports.FaultNone && f.flushed == p.flushed && e.Code == ErrUnavailable && e.Attempts == 0 {
		e.Fault = f.kind
		e.Text += "; stores reject a flush: " + f.kind.Text()
	}
	return e
}
