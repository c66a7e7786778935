package pairs

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// txnView returns the view that collects the transaction's reads of unlocked keys. It creates the view if there is
// none.
func (c *caller) txnView() *view {
	t := c.txn
	if t.view == nil {
		t.view = c.newView(t.start, t.start)
		if t.pessimistic {
			t.view.from, t.view.to = t.floor, c.latest()
		}
	}
	return t.view
}

// saw checks reads of the transaction against its own writes, and records the other reads for the final check.
func (c *caller) saw(reads []read) { c.sawOver(c.txn.writes, reads) }

// sawOver is like saw, but takes the transaction's own writes from the argument writes.
func (c *caller) sawOver(writes map[string]write, reads []read) {
	t := c.txn
	for _, r := range reads {
		t.readKeys = append(t.readKeys, r.key)
		w, written := writes[r.key]
		_, locked := t.locked[r.key]
		switch {
		case written:
			if !r.is(w.value) {
				c.failf(verdict.OwnWrites, "wrong read: %q is %v, not the transaction's own write %v", r.key, r.value, w.value)
			}
			continue
		case t.pessimistic && (locked || t.maybeLocked[r.key]):
			c.sawLocked(r, locked)
		default:
			v := c.txnView()
			v.reads = append(v.reads, r)
		}
		t.stored = append(t.stored, r)
		if !r.unseen {
			t.seen[r.key] = r.value
		}
	}
}

// sawLocked checks the read of a key that a pessimistic transaction may have locked. certain is set if the key is known
// to be locked.
func (c *caller) sawLocked(r read, certain bool) {
	if !certain || !c.healthy() {
		c.newView(c.txn.start, c.latest(), r)
	} else if want := c.newest(r.key); !r.is(want) {
		c.failf(verdict.Locks, "wrong read: the locked key %q is %v, not %v", r.key, r.value, want)
	}
}

func (c *caller) get(s *step) error {
	data, err := c.txn.Get(c.ctx, []byte(s.key()))
	reads, err := readOfGet(s.key(), data, err)
	c.saw(reads)
	return err
}

func (c *caller) getVersion(s *step) error {
	v, err := c.txn.GetVersion(c.ctx, []byte(s.key()))
	reads, err := readOfGet(s.key(), v.Value, err)
	if _, written := c.txn.writes[s.key()]; !written {
		reads = dated(reads, []app.Version{v})
	}
	c.saw(reads)
	return err
}

func (c *caller) exists(s *step) error {
	found, err := c.txn.Exists(c.ctx, []byte(s.key()))
	if err == nil {
		c.saw([]read{{key: s.key(), found: found, unseen: true}})
	}
	return err
}

func (c *caller) batchGet(s *step) error {
	pairs, err := c.txn.BatchGet(c.ctx, byteKeys(s.keys))
	if err == nil {
		c.saw(c.readsOfBatch(s.keys, pairs))
	}
	return err
}

// openScan checks the pairs of a scan as they arrive, and runs the step's body in the middle of the scan.
type openScan struct {
	*caller
	step *step
	// writes are the transaction's writes when the scan began.
	writes map[string]write
	// pairs are the pairs so far. checked is the number of keys that the checks have covered.
	pairs   []app.KV
	checked int
	// pause is the number of pairs after which the step's body runs.
	pause int
}

// slowLoop is long enough for a short transaction of another caller.
const slowLoop = 50 * time.Millisecond

func (c *caller) openScan(s *step, pause int) *openScan {
	return &openScan{caller: c, step: s, writes: maps.Clone(c.txn.writes), pause: pause}
}

// got checks a pair, and that the keys which the scan has skipped are absent. It then runs the body if that is due.
func (o *openScan) got(kv app.KV) error {
	o.pairs = append(o.pairs, kv)
	reads := o.readsOfScan(o.step, o.keys, o.pairs)
	o.check(reads[:1+slices.IndexFunc(reads, func(r read) bool { return r.key == string(kv.Key) })])
	return o.runBody()
}

func (o *openScan) check(reads []read) {
	o.sawOver(o.writes, reads[min(o.checked, len(reads)):])
	o.checked = len(reads)
}

// runBody runs the step's body if it is due. Half of the bodies begin late, so that rivals commit while a page is open.
func (o *openScan) runBody() error {
	if len(o.pairs) != o.pause {
		return nil
	}
	if len(o.step.body) > 0 && o.step.arg/12%2 == 0 {
		o.world.Current().Sleep(slowLoop)
	}
	err := o.runSteps(o.step.body)
	o.current = o.step
	return err
}

// end checks the keys after the last pair. It runs the body if the scan has ended before the pause.
func (o *openScan) end() error {
	o.check(o.readsOfScan(o.step, o.keys, o.pairs))
	if len(o.pairs) < o.pause {
		return o.runSteps(o.step.body)
	}
	return nil
}

func (c *caller) scan(s *step) error {
	o := c.openScan(s, 1+s.arg/3%2)
	for kv, err := range c.txn.Scan(c.ctx, c.scanOptions(s)...) {
		if err == nil {
			err = o.got(kv)
		}
		if err != nil {
			return err
		}
	}
	return o.end()
}

func (c *caller) iterate(s *step) error {
	o, it := c.openScan(s, oneOf(site{arg: s.arg / 3}, 0, 1, 1, 2)), c.txn.Iterator(c.ctx, c.scanOptions(s)...)
	defer it.Close() //nolint:errcheck // its error is that of Err
	err := o.runBody()
	for err == nil && it.Next() {
		err = o.got(app.KV{Key: it.Key(), Value: it.Value()})
	}
	if err = cmp.Or(err, it.Err()); err != nil {
		return err
	}
	return o.end()
}
