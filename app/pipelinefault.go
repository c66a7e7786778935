package app

import "github.com/tikvx/tikvx/ports"

// flushFault is the last region error of a flush, apart from those that only redirect it.
type flushFault struct {
	kind ports.FaultKind
	// flushed is the number of buffers that were on the stores then: the error is of the next one.
	flushed uint64
}

// noteFault records the region error of an event of the machine.
func (p *pipeline) noteFault(ev *ports.Event) {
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
	p.fault = flushFault{kind: kind, flushed: p.flushed}
}

// withFault adds why stores refuse the flush in flight to the error of a call whose time has ended before that of the
// flush. mu is locked.
func (p *pipeline) withFault(e *Error) *Error {
	if f := p.fault; f.kind != ports.FaultNone && f.flushed == p.flushed && e.Code == ErrUnavailable && e.Attempts == 0 {
		e.Fault = f.kind
		e.Text += "; stores refuse a flush: " + f.kind.Text()
	}
	return e
}
