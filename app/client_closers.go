package app

import "sync"

// closers is the set of functions that [Client.Close] calls when it begins.
type closers struct {
	mu     sync.Mutex
	funcs  map[*func()]struct{}
	closed bool
}

// add registers f until remove is called. If run has been called, add calls f instead.
func (c *closers) add(f func()) (remove func()) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		f()
		return func() {}
	}
	defer c.mu.Unlock()
	if c.funcs == nil {
		c.funcs = map[*func()]struct{}{}
	}
	c.funcs[&f] = struct{}{}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.funcs, &f)
	}
}

// run calls the registered functions, in no particular order.
func (c *closers) run() {
	c.mu.Lock()
	funcs := c.funcs
	c.funcs, c.closed = nil, true
	c.mu.Unlock()
	for f := range funcs {
		(*f)()
	}
}
