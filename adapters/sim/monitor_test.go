package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// countingMonitor counts the events of each kind.
type countingMonitor struct {
	submitted, executed, answered, unanswered, asked, waits, probing, probed int
}

func (c *countingMonitor) Submitted(*Attempt)                                 { c.submitted++ }
func (c *countingMonitor) Executed(*ports.Header, ports.Request, ports.Reply) { c.executed++ }
func (c *countingMonitor) Answered(*Attempt, ports.Reply)                     { c.answered++ }
func (c *countingMonitor) Unanswered(a *Attempt, cause ports.CauseKind) {
	if cause == ports.CauseTimeout && a.Sent < a.Deadline {
		c.unanswered++
	}
}
func (c *countingMonitor) Probing(*Client, ports.Endpoint) { c.probing++ }
func (c *countingMonitor) Probed(_ *Client, _ ports.Endpoint, cause ports.CauseKind) {
	if cause == ports.CauseNone {
		c.probed++
	}
}
func (c *countingMonitor) Asked(client *Client, query *ports.Query) {
	c.asked++
	if client.Waits(query) {
		c.waits++
	}
}

func TestMonitorSeesEverything(t *testing.T) {
	s := newHarness(t, Config{})
	seen := &countingMonitor{}
	s.w.Watch(seen)
	to, hdr := s.address(s.w.regions.Ordered[0], 0)
	deadline := s.w.Now().Add(time.Minute)
	s.c.Submit(to, &hdr, &ports.GetRequest{Key: []byte("k"), TS: 1}, deadline, s.tok(), s)
	hdr.Region.Epoch.Version++ // rejected before execution
	s.c.Submit(to, &hdr, &ports.GetRequest{Key: []byte("k"), TS: 1}, deadline, s.tok(), s)
	s.c.Timestamp(deadline, s.tok(), s)
	where := &ports.Query{Kind: ports.QueryRegion}
	s.c.Ask(where, deadline, s.tok(), s) // does not count as a duplicate of the timestamp request
	s.c.Ask(where, deadline, s.tok(), s)
	s.c.Ask(&ports.Query{Kind: ports.QueryRegion, Key: []byte("k")}, deadline, s.tok(), s)
	require.Equal(t, 6, s.c.Pending())
	s.w.Run(deadline, func() bool { return s.c.Pending() == 0 })
	require.Zero(t, s.c.Pending())
	s.c.Timestamp(deadline, s.tok(), s) // no earlier request is still pending
	s.c.Ask(where, deadline, s.tok(), s)
	s.c.Probe(to, deadline, s.tok(), s)
	s.c.Submit(to, &hdr, &ports.GetRequest{Key: []byte("k"), TS: 1}, s.w.Now()+1, s.tok(), s)
	s.w.Run(deadline, func() bool { return s.c.Pending() == 0 })
	require.Equal(t, &countingMonitor{
		submitted: 3, executed: 1, answered: 2, unanswered: 1, asked: 4, waits: 1, probing: 1, probed: 1,
	}, seen)
	require.NotZero(t, s.w.Allocated())
	require.Nil(t, s.w.Lock([]byte("k")))
	s.w.Engine().PutLock([]byte("k"), mvcc.Lock{StartTS: 7})
	require.Equal(t, ports.Timestamp(7), s.w.Lock([]byte("k")).StartTS)
	require.False(t, s.c.Crashed())
	s.c.Crash()
	require.True(t, s.c.Crashed())
	require.Equal(t, "c", s.c.Name())
}

// dropMonitor records for each reply whether the client drops it.
type dropMonitor struct {
	countingMonitor
	dropped []bool
}

func (m *dropMonitor) Answered(a *Attempt, _ ports.Reply) { m.dropped = append(m.dropped, a.Dropped()) }

// droppingSink drops the events of one token.
type droppingSink struct{ finished ports.Tok }

func (droppingSink) Post(ports.Event)           {}
func (s droppingSink) Drops(tok ports.Tok) bool { return tok == s.finished }

func TestMonitorLearnsWhichRepliesAreDropped(t *testing.T) {
	s := newHarness(t, Config{Chooser: Boring{}})
	seen := &dropMonitor{}
	s.w.Watch(seen)
	to, hdr := s.address(s.w.regions.Ordered[0], 0)
	get := &ports.GetRequest{Key: []byte("k"), TS: 1}
	sink := droppingSink{finished: s.tok()}
	for _, tok := range []ports.Tok{sink.finished, s.tok()} {
		s.c.Submit(to, &hdr, get, ports.Never, tok, sink)
		s.c.Open(to, &hdr, get).More(ports.Never, tok, sink)
		s.drain()
	}
	s.c.Submit(to, &hdr, get, ports.Never, sink.finished, s) // an ordinary sink drops nothing
	s.drain()
	require.Equal(t, []bool{true, true, false, false, false}, seen.dropped)
}
