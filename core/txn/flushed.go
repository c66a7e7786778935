package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// takeOver prepares the commit of a transaction whose keys a [Load] has locked. Of its writes only the primary is
// known.
func (c *Commit) takeOver(f *Flushed, after ports.Timestamp) {
	c.flushed = *f
	c.writes = writes{keys: [][]byte{f.Primary}, locked: [][]byte{f.Primary}}
	c.terms.primary, c.terms.pipelined = f.Primary, true
	if after > c.terms.start {
		c.least = after + 1
	}
}

// goOn keeps the primary alive, as the Load did until now, and begins to commit.
func (c *Commit) goOn(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopHeartbeat)
	c.heartbeat.begin(env, now, &c.terms, c.flushed.Alive.Add(-c.terms.life(env)), out)
	env.Leave()
	c.fetchTS(env, now, out)
}

// commitFlushed commits the other keys, whose primary is committed.
func (c *Commit) commitFlushed(env *sm.Env, now ports.Instant, commitTS ports.Timestamp, out *sm.Effects) {
	c.state = commitSweeping
	env.Enter(hopFlushed)
	c.area.commit(env, now, c.terms, &c.flushed, commitTS, out)
	env.Leave()
	c.afterArea(env, now, out)
}

// rollBackFlushed rolls back the primary, then the other keys. No flush is under way any more.
func (c *Commit) rollBackFlushed(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state = commitRollingBack
	env.Enter(hopFlushed)
	c.area.rollback(env, now, c.terms, &c.flushed, out)
	env.Leave()
	c.afterArea(env, now, out)
}

func (c *Commit) onArea(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopFlushed)
	c.area.Step(env, ev, out)
	env.Leave()
	c.afterArea(env, ev.Now, out)
}

func (c *Commit) afterArea(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.area.state == rangeSweepLed {
		env.Enter(hopFlushed)
		c.area.spread(env, now, out)
		env.Leave()
	}
	if c.area.Done() {
		c.trouble = c.area.failure
		c.finish()
	}
}
