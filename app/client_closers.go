package app

import (
	"container/list"
	"sync"
)

// closers holds the functions that [Client.Close] calls when it begins.
type closers struct {
	mu     sync.Mutex
	funcs  list.List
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
	e := c.funcs.PushBack(f)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.funcs.Remove(e)
	}
}

// run calls the functions in the order of their registration, so that simulated runs repeat.
func (c *closers) run() {
	for f := c.next(); f != nil; f = c.next() {
		f()
	}
}

// next ends registrations, and removes and returns the first function. It returns nil if none is left.
func (c *closers) next() (f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	if e := c.funcs.Front(); e != nil {
		f, _ = c.funcs.Remove(e).(func())
	}
	return f
}
