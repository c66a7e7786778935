package conform

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// The commands of the change feed share one feed for each script:
//
//	register id=1 from=a to=b checkpoint=t0   registers the region of the key from; also takes "infinite" and wrong=…
//	deregister id=1
//	events                                    the rows and errors since the last such command
//	events resolved                           also waits for the resolved timestamps, and shows the last of each id
//
// A store sends the rows of one write in no fixed order, so the rows after "initialized" are sorted by key.

// rowsDelay is how long "events" waits for a store's rows. resolvedDelay is the wait of "events resolved", in which the
// store's resolved timestamp must also catch up: with API v2 it lags by up to 3 s.
const rowsDelay, resolvedDelay = time.Second, 6 * time.Second

// scriptFeed is the change feed of a script.
type scriptFeed struct {
	ports.Feed
	// inbox receives the feed's events and the end of each wait.
	inbox       mailbox
	regions     map[uint64]ports.RegionID
	initialized map[uint64]bool
}

// feedCommand returns the method that runs a command of the change feed, or nil.
func (p *player) feedCommand(name string) func(*args) (string, error) {
	switch name {
	case "register":
		return p.register
	case "deregister":
		return p.deregister
	case "events":
		return p.events
	}
	return nil
}

var errNoFeed = errors.New("no region is registered")

func (p *player) register(a *args) (string, error) {
	how := a.sendOptions()
	to, err := p.target.locate(a.key("from"), &how.header)
	if err != nil {
		return "", err
	}
	if p.feed == nil {
		feeder, ok := p.target.Network.(ports.Feeder)
		if !ok {
			return "", errors.New("the target has no change feed")
		}
		p.feed = &scriptFeed{
			Feed: feeder.OpenFeed(to), inbox: make(mailbox, 2),
			regions: map[uint64]ports.RegionID{}, initialized: map[uint64]bool{},
		}
		p.feed.More(ports.Tok{Gen: 1}, p.feed.inbox)
	}
	mistakes[how.mistake](&how.header)
	bounds, region := a.keyRange(), how.header.Region
	r := ports.FeedRegistration{
		Request: a.number("id", 1), Region: region.ID, Epoch: region.Epoch,
		Range: ports.KeyRange{Start: p.target.Codec.RegionKey(nil, bounds.Start)}, Checkpoint: a.ts("checkpoint"),
	}
	if len(bounds.End) > 0 {
		r.Range.End = p.target.Codec.RegionKey(nil, bounds.End)
	}
	p.feed.regions[r.Request] = r.Region
	p.feed.Register(&r)
	return p.events(a)
}

func (p *player) deregister(a *args) (string, error) {
	if p.feed == nil {
		return "", errNoFeed
	}
	id := a.number("id", 1)
	p.feed.Deregister(ports.FeedID{Request: id, Region: p.feed.regions[id]})
	return p.events(a)
}

// feedLine is a line of the output of "events". The lines are sorted by id, stage and key.
type feedLine struct {
	id    uint64
	stage int
	key   []byte
	text  string
}

// The stages of a registration, in the order of the output: the rows of the initial scan, later rows, the resolved
// timestamp, and the error that ends the registration.
const (
	stageScan = iota
	stageLive
	stageResolved
	stageEnd
)

func (p *player) events(a *args) (string, error) {
	if p.feed == nil {
		return "", errNoFeed
	}
	t, delay := p.target, rowsDelay
	if a.has("resolved") {
		delay = resolvedDelay
	}
	t.Timers.Arm(t.Timers.Now().Add(delay), ports.Tok{Gen: 1}, p.feed.inbox)
	var lines []feedLine
	for ev := t.Wait(p.feed.inbox); ev.Kind != ports.EventTimer; ev = t.Wait(p.feed.inbox) {
		reply, ok := ev.Reply.(*ports.FeedReply)
		if !ok {
			return "", fmt.Errorf("the feed has ended: %s", ev.Cause.Text)
		}
		for i := range reply.Events {
			if e := &reply.Events[i]; e.Kind != ports.FeedResolved || a.has("resolved") {
				lines = p.appendEvent(lines, e)
			}
		}
		p.feed.More(ports.Tok{Gen: 1}, p.feed.inbox)
	}
	slices.SortStableFunc(lines, func(x, y feedLine) int {
		return cmp.Or(cmp.Compare(x.id, y.id), cmp.Compare(x.stage, y.stage), bytes.Compare(x.key, y.key))
	})
	var b strings.Builder
	for _, l := range lines {
		fmt.Fprintf(&b, "%d: %s\n", l.id, l.text)
	}
	return shortenPadding(strings.ReplaceAll(cmp.Or(b.String(), "nothing\n"), a.prefix, "")), a.err
}

func (p *player) appendEvent(lines []feedLine, e *ports.FeedEvent) []feedLine {
	line := feedLine{id: e.Request, stage: stageEnd, text: e.Kind.String()}
	switch e.Kind {
	case ports.FeedRows:
		for i := range e.Rows {
			row := &e.Rows[i]
			line := feedLine{id: e.Request, stage: stageScan, text: p.formatRow(row)}
			if p.feed.initialized[e.Request] {
				line.stage, line.key = stageLive, bytes.Clone(row.Key)
			}
			p.feed.initialized[e.Request] = p.feed.initialized[e.Request] || row.Kind == ports.RowInitialized
			lines = append(lines, line)
		}
		return lines
	case ports.FeedResolved:
		line.stage, line.text = stageResolved, "resolved "+p.nameOf(e.Resolved)
		lines = slices.DeleteFunc(lines, func(l feedLine) bool { return l.id == line.id && l.stage == stageResolved })
	case ports.FeedRegionError:
		if line.text = regionError(e.Fault); e.Fault.Kind == ports.FaultEpochNotMatch && len(e.Fault.Regions) > 0 {
			line.text += ", with regions"
		}
	case ports.FeedCongested, ports.FeedDuplicate, ports.FeedIncompatible, ports.FeedOtherCluster, ports.FeedTooOld:
	}
	return append(lines, line)
}

// formatRow formats the fields of a row that are not empty.
func (p *player) formatRow(r *ports.FeedRow) string {
	text, commit := r.Kind.String(), p.nameOf(r.CommitTS)
	if !slices.ContainsFunc(p.script.steps, func(s step) bool { return (&args{list: s.args}).text("commit") == commit }) {
		commit = "now" // the store has chosen this commit_ts, so it may equal a named timestamp by chance
	}
	for _, f := range []struct {
		present bool
		text    string
	}{
		{r.Deleted, "delete"}, {len(r.Key) > 0, string(r.Key)},
		{r.StartTS != 0, "start=" + p.nameOf(r.StartTS)}, {r.CommitTS != 0, "commit=" + commit},
		{len(r.Value) > 0, fmt.Sprintf("value=%q", r.Value)}, {len(r.Previous) > 0, fmt.Sprintf("previous=%q", r.Previous)},
	} {
		if f.present {
			text += " " + f.text
		}
	}
	return text
}

// namedTimestamp is a timestamp that a script has named.
type namedTimestamp struct {
	name string
	ts   ports.Timestamp
}

// timestamp returns the timestamp with a name such as t1. The first use of a name takes a timestamp from PD.
func (p *player) timestamp(name string) (ports.Timestamp, error) {
	if i := slices.IndexFunc(p.named, func(n namedTimestamp) bool { return n.name == name }); i >= 0 {
		return p.named[i].ts, nil
	}
	t, answer := p.target, make(mailbox, 1)
	oracle, ok := t.Placement.(ports.Oracle)
	if !ok {
		return 0, errors.New("the target has no timestamps")
	}
	oracle.Timestamp(t.Timers.Now().Add(requestTimeout), ports.Tok{Gen: 1}, answer)
	ev := t.Wait(answer)
	if ev.Kind != ports.EventTimestamp {
		return 0, errors.New(ev.Cause.Text)
	}
	p.named = append(p.named, namedTimestamp{name, ev.TS})
	return ev.TS, nil
}

// nameOf returns the name of a timestamp. For one without a name, it returns "later" if it exceeds all named ones, and
// otherwise "other".
func (p *player) nameOf(ts ports.Timestamp) string {
	name := "later"
	for _, n := range p.named {
		if n.ts == ts {
			return n.name
		} else if n.ts > ts {
			name = "other"
		}
	}
	return name
}
