package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// initPipelined prepares the commit of a transaction whose keys a [Load] has locked. The primary is the only key that
// the commit knows.
func (c *Commit) initPipelined(f *Flushed, after ports.Timestamp) {
	c.flushed = *f
	c.writes = writes{keys: [][]byte{f.Primary}, locked: [][]byte{f.Primary}}
	c.common.primary, c.common.pipelined = f.Primary, true
	if after > c.common.startTS {
		c.minCommitTS = after + 1
	}
}

// startPipelined takes over the primary's heartbeat from the Load and fetches commit_ts.
func (c *Commit) startPipelined(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopHeartbeat)
	c.heartbeat.begin(env, now, &c.common, c.flushed.Alive.Add(-c.common.lockTTL(env)), out)
	env.Leave()
	c.fetchCommitTS(env, now, out)
}

// commitFlushed commits the secondaries of a pipelined transaction whose primary is committed.
func (c *Commit) commitFlushed(env *sm.Env, now ports.Instant, commitTS ports.Timestamp, out *sm.Effects) {
	c.state = commitSweeping
	env.Enter(hopFlushed)
	c.rangeFinisher.commit(env, now, c.common, &c.flushed, commitTS, out)
	env.Leave()
	c.afterRangeFinisher(env, now, out)
}

// rollBackFlushed rolls back the primary, then the secondaries. No flush may be in flight.
func (c *Commit) rollBackFlushed(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.state = commitRollingBack
	env.Enter(hopFlushed)
	c.rangeFinisher.rollback(env, now, c.common, &c.flushed, out)
	env.Leave()
	c.afterRangeFinisher(env, now, out)
}

func (c *Commit) onRangeFinisher(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopFlushed)
	c.rangeFinisher.Step(env, ev, out)
	env.Leave()
	c.afterRangeFinisher(env, ev.Now, out)
}

func (c *Commit) afterRangeFinisher(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.rangeFinisher.state == rangeLed {
		env.Enter(hopFlushed)
		c.rangeFinisher.finishSecondaries(env, now, out)
		env.Leave()
	}
	if c.rangeFinisher.Done() {
		c.cleanupFailure = c.rangeFinisher.failure
		c.finish()
	}
}
