package drive

import "slices"

// Park lets Drain and Close proceed without the operation, while the caller runs application code between two results,
// such as the body of a loop. That code may take any time, and may itself close the client. Events wait in the mailbox.
// The next Resume or Release ends the pause. Resume returns [ErrClosed] if the driver was closed meanwhile. Park may be
// called only after Run or Resume has returned nil.
func (o *Op[T]) Park() { o.op.park() }

func (o *operation) park() {
	if !o.parked {
		o.setParked(true)
		o.driver.leave()
	}
}

// unpark counts a parked operation as active again. If the driver is closed, the operation is abandoned: it is counted
// only until its release.
func (o *operation) unpark() error {
	if !o.parked {
		return nil
	}
	d := o.driver
	d.admit()
	d.activeOps.Add(1)
	o.setParked(false)
	o.takeWaiting()
	if d.closing.Load() || d.aborted.Load() {
		o.closed = true
		return d.closedError()
	}
	return nil
}

// takeWaiting adds the events that were posted during a pause to the batch. They then precede the next EventStart and
// keep their own times, so that the pause does not count as the latency of their requests.
func (o *operation) takeWaiting() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.batch, o.next = append(slices.Delete(o.batch, 0, o.next), o.events...), 0
	clear(o.events)
	o.events = o.events[:0]
}

func (o *operation) setParked(parked bool) {
	o.mu.Lock()
	o.parked = parked
	o.mu.Unlock()
}
