package run

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// calls is a hook of simulated clients ([app.WithHooks]) that holds each call against what it may cost, whatever goes
// wrong meanwhile:
//
//   - it returns soon after its context has ended, or, if that has no deadline, after the client's default timeout;
//   - the number of its requests grows with its time and its keys, not faster;
//   - it is not rejected for a timeout of a store.
//
// Calls that go over a range are exempt from the default timeout, which bounds each of their pages.
type calls struct {
	// now returns the present instant of the world, by which contexts end.
	now func() ports.Instant
	// timeout is that of calls without a deadline.
	timeout time.Duration
	// unlimited counts the calls without a deadline that have returned.
	unlimited int
	wrong     []string
}

const (
	// soon is how long after its deadline a call may return: what it does then needs no answer. One that runs a
	// function of the program may have to wait for that.
	soon, belated = 10 * time.Millisecond, 100 * time.Millisecond
	// burst is the number of requests that a call may send at once, and perKey what each of its keys adds. perSecond is
	// how many more it may send in each second that it takes.
	burst, perKey, perSecond = 100, 20, 200
)

var _ app.CallHook = (*calls)(nil)

// newCalls returns a hook for clients whose default timeout is given. now returns the present instant.
func newCalls(now func() ports.Instant, timeout time.Duration) *calls {
	return &calls{now: now, timeout: timeout}
}

func (c *calls) report(format string, args ...any) {
	if len(c.wrong) < 32 {
		c.wrong = append(c.wrong, fmt.Sprintf("at %v: ", time.Duration(c.now()))+fmt.Sprintf(format, args...))
	}
}

// OnCallStart implements [app.CallHook].
func (*calls) OnCallStart(ctx context.Context, call app.CallStart) context.Context {
	return context.WithValue(ctx, callKeys{}, call.Keys)
}

type callKeys struct{}

// OnCallEnd implements [app.CallHook].
func (c *calls) OnCallEnd(ctx context.Context, call app.CallEnd) {
	now, took, grace, outer := c.now(), call.Cost.Elapsed, soon, runsFunction(call.Op)
	if errors.Is(call.Err, app.ErrRejected) && timedOut(call.Err) {
		c.report("%s is rejected for an outage: %v", call.Op, call.Err)
	}
	if outer {
		grace = belated
	}
	if deadline, ends := ctx.Deadline(); ends {
		if over := now.Sub(max(ports.Instant(deadline.UnixNano()), now.Add(-took))); over > grace {
			c.report("%s returns %v after its deadline: %v", call.Op, over, call.Err)
		}
	} else if !overRange(call.Op) {
		if c.unlimited++; took > c.timeout+grace {
			c.report("%s without a deadline takes %v instead of at most %v: %v", call.Op, took, c.timeout, call.Err)
		}
	}
	if outer || overRange(call.Op) {
		return // the calls or pages inside it count for themselves
	}
	keys, _ := ctx.Value(callKeys{}).(int)
	most := burst + perKey*keys + int(perSecond*took.Seconds())
	if n := call.Cost.Requests; n > most {
		c.report("%s has sent %d requests in %v for %d keys", call.Op, n, took, keys)
	}
}

// timedOut reports whether the reason that a store has given for an error is a timeout.
func timedOut(err error) bool {
	var e *app.Error
	return errors.As(err, &e) && strings.Contains(strings.ToLower(e.Detail), "timeout")
}

// runsFunction reports whether a call runs a function of the program, with calls of its own.
func runsFunction(op string) bool { return op == "update" || op == "view" || op == "statement" }

// overRange reports whether a call goes over a range, in pages of their own.
func overRange(op string) bool {
	op = strings.ToLower(op)
	return strings.Contains(op, "scan") || strings.Contains(op, "range")
}
