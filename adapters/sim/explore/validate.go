package explore

import (
	"errors"
	"fmt"
	"slices"
)

// InvalidConfig begins the violation of a configuration that cannot be searched as it is written. The reason follows.
const InvalidConfig = "invalid configuration: "

// checkRunnable returns an error if the explorer cannot take the steps of a configuration at all.
func (c *Config) checkRunnable() error {
	if len(c.Clients) > maxClients {
		return fmt.Errorf("it has %d clients, and at most %d are supported", len(c.Clients), maxClients)
	}
	return c.checkOps(func(p *Program, i int) string {
		switch op := p.Ops[i]; {
		case op.Kind > Reserve:
			return "is unknown"
		case len(op.Keys) == 0 && slices.Contains([]OpKind{Get, Statement, Attempt, Abort}, op.Kind):
			return "needs a key"
		}
		return ""
	})
}

// checkSearchable returns an error if a search would ignore or change a part of the configuration.
func (c *Config) checkSearchable() error {
	switch {
	case len(c.Clients) == 0:
		return errors.New("it has no clients")
	case c.Budget[Transfer] > 0 && c.Peers > storeCount:
		return fmt.Errorf("a leader transfer needs %d peers, but Peers is %d", storeCount, c.Peers)
	}
	if err := c.checkOps((*Program).checkOrder); err != nil {
		return err
	}
	return c.checkOps((*Program).checkNesting)
}

// checkOps returns an error for the first operation for which check describes a problem.
func (c *Config) checkOps(check func(p *Program, op int) string) error {
	for n := range c.Clients {
		for i, op := range c.Clients[n].Ops {
			if wrong := check(&c.Clients[n], i); wrong != "" {
				return fmt.Errorf("c%d: operation %d (%s) %s", n+1, i+1, op.Kind, wrong)
			}
		}
	}
	return nil
}

// checkOrder checks that an operation fits the program's options and its earlier operations.
func (p *Program) checkOrder(i int) string {
	op := p.Ops[i]
	is := func(kinds ...OpKind) bool { return slices.Contains(kinds, op.Kind) }
	follows := func(kinds ...OpKind) bool {
		return slices.ContainsFunc(p.Ops[:i], func(op Op) bool { return slices.Contains(kinds, op.Kind) })
	}
	switch {
	case is(Abort) && (len(p.Ops) > 1 || len(op.Keys) > 1):
		return "must be the whole program, and have one key"
	case follows(Write) && p.expand().Pessimistic:
		return "follows the commit of a pessimistic transaction"
	case follows(Write) && !is(Get, BatchGet, Timestamp) && !isScan(op):
		return "follows the commit, and is not a read"
	case follows(Flush) && !follows(Write) && !is(Flush, Write):
		return "follows a flush, and is not a flush or a write"
	case is(Flush) && !follows(Flush) && slices.ContainsFunc(p.Ops[:i], op.omits):
		return "would omit the earlier changes of the write buffer"
	case is(Flush) && p.expand().Pessimistic:
		return "cannot be in a pessimistic transaction"
	case is(Flush, Advance, GuardAt, ShareAt) && p.Serializable:
		return "cannot be in a serializable transaction"
	case is(GuardAt, ShareAt) && !follows(Timestamp):
		return "needs an earlier timestamp operation"
	}
	return ""
}

// omits reports whether the first flush would drop the effect of an earlier operation.
func (op Op) omits(earlier Op) bool {
	dropped := func(key string) bool { return !slices.Contains(op.Keys, key) }
	return earlier.Kind == InsertAndDelete ||
		slices.Contains([]OpKind{Put, Delete, Touch}, earlier.Kind) && slices.ContainsFunc(earlier.Keys, dropped)
}

// checkNesting checks an operation against the statement that contains it, if there is one.
func (p *Program) checkNesting(i int) string {
	inside := false
	for _, op := range p.Ops[:i] {
		inside = op.Kind == BeginStatement || inside && !op.endsStatement()
	}
	switch op := p.Ops[i]; {
	case inside && slices.Contains([]OpKind{BeginStatement, Statement, Attempt, Write}, op.Kind):
		return "cannot be in a statement"
	case op.Kind == BeginStatement && !slices.ContainsFunc(p.Ops[i:], Op.endsStatement):
		return "has no end"
	case op.endsStatement() && !inside:
		return "is outside a statement"
	case op.endsStatement() && p.Ops[i-1].Kind == FirstRun:
		return "cannot be limited to the first run"
	}
	return ""
}
