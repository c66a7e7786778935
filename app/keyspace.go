package app

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// WithKeyspace confines a client to a keyspace: it sees no other keys than those of this keyspace, and no client of
// another one sees them. Keys, ranges and errors have no trace of it. One client serves both transactional and raw
// keys there, which do not meet.
//
// The stores must have API version 2 (TiKV: storage.api-version). The keyspace is looked up in PD when the client is
// opened, which fails with [ErrRejected] if there is none with the name, or if it is not enabled; see
// [Admin.CreateKeyspace]. "DEFAULT" always exists. Opening waits for a keyspace whose regions PD has not split yet,
// as in the first seconds of a cluster. An open client asks for the state once a minute; while the keyspace is not
// enabled, calls for its keys are [ErrRejected].
//
// Garbage is collected for the whole cluster at once, and so is [Admin.GC]. A transactional key may have 7,275 bytes.
func WithKeyspace(name string) ClientOption { return keyspaceOption(name) }

type keyspaceOption string

func (o keyspaceOption) applyClient(s *clientSettings) { s.keyspace, s.confined = string(o), true }

// keyspacePause is how long a client waits before it asks again for its keyspace.
const keyspacePause = 100 * time.Millisecond

const (
	// longestKeyspaceName is the length that no version of PD exceeds (pkg/keyspace/util.go).
	longestKeyspaceName = 64
	keyspaceLetters     = "-_0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

// checkKeyspaceName says what is wrong with a name; "" if PD may know it.
func checkKeyspaceName(name string) string {
	switch {
	case name == "":
		return "empty"
	case len(name) > longestKeyspaceName:
		return "longer than PD allows"
	case strings.Trim(name, keyspaceLetters) != "":
		return "has other characters than letters, digits, hyphens and underscores"
	}
	return ""
}

// enterKeyspace finds the keyspace that a client is confined to, and lets the placement know it.
func enterKeyspace(ctx context.Context, p *Ports, s *clientSettings) (*ports.Keyspace, error) {
	if !s.confined {
		return nil, nil
	}
	found, err := findKeyspace(ctx, p, s)
	if err != nil {
		return nil, err
	}
	if found.State != ports.KeyspaceEnabled {
		return nil, refused("open", ErrRejected, "WithKeyspace",
			"the keyspace "+strconv.Quote(s.keyspace)+" is "+found.State.String())
	}
	if found.ID > key.LastKeyspace {
		return nil, refused("open", ErrProtocol, "WithKeyspace", "PD has named a keyspace that cannot be")
	}
	if user, ok := p.Placement.(ports.KeyspaceUser); ok {
		user.UseKeyspace(*found)
	}
	return found, nil
}

// answers is the sink of one question at a time, which takes its answer and timers.
type answers chan ports.Event

// Post implements [ports.Sink].
func (a answers) Post(ev ports.Event) { a <- ev }

// findKeyspace asks PD until it answers or ctx ends. There is no driver yet that could run a machine.
func findKeyspace(ctx context.Context, p *Ports, s *clientSettings) (*ports.Keyspace, error) {
	const op = "open"
	unknown := refused(op, ErrRejected, "WithKeyspace", "PD has no keyspace "+strconv.Quote(s.keyspace))
	if p.Keyspace != nil {
		if k, ok := p.Keyspace(s.keyspace); ok {
			return &k, nil
		}
		return nil, unknown
	}
	admin, ok := p.Placement.(ports.Admin)
	if !ok {
		return nil, refused(op, ErrUnsupported, "WithKeyspace", "the ports know no keyspaces")
	}
	gen := uint32(0)
	ask := func(r ports.AdminRequest) (ports.Event, error) {
		gen++
		return await(ctx, func(sink ports.Sink) {
			admin.Administer(&r, p.Timers.Now().Add(s.knobs.PDTimeout), ports.Tok{Gen: gen}, sink)
		})
	}
	var last ports.Cause
	unsplit := false
	for ctx.Err() == nil {
		ev, err := ask(ports.AdminRequest{Kind: ports.AdminKeyspace, Name: s.keyspace})
		if answered(&ev, ports.AdminAccepted) {
			return &ev.Admin.Keyspace, nil
		}
		if answered(&ev, ports.AdminRefusedNoKeyspace) {
			// PD's master branch also says so of a keyspace whose regions are not split yet, but lists it (PD:
			// server/keyspace_service.go, LoadKeyspace). Until its first store has started, any PD lists none.
			ev, err = ask(ports.AdminRequest{Kind: ports.AdminKeyspaces})
			k := listedKeyspace(&ev, s.keyspace)
			empty := answered(&ev, ports.AdminAccepted) && len(ev.Admin.Keyspaces) == 0
			switch {
			case k == nil && !empty && (ev.Kind == ports.EventPlaced || ev.Cause.Kind == ports.CauseUnimplemented):
				return nil, unknown
			case k != nil && k.State != ports.KeyspaceEnabled:
				return k, nil
			}
			unsplit = unsplit || k != nil || empty
		}
		if err != nil {
			break
		}
		if last = ev.Cause; last.Kind == ports.CauseUnimplemented {
			return nil, refused(op, ErrUnsupported, "WithKeyspace", "PD is too old for keyspaces")
		}
		gen++
		_, _ = await(ctx, func(sink ports.Sink) { // it fails only with ctx
			p.Timers.Arm(p.Timers.Now().Add(keyspacePause), ports.Tok{Gen: gen}, sink)
		})
	}
	if unsplit {
		e := refused(op, ErrUnavailable, "WithKeyspace", "")
		e.setContextError(ctx)
		e.Text = "PD has not split the regions of the keyspace " + strconv.Quote(s.keyspace) + " yet"
		return nil, e
	}
	return nil, unanswered(ctx, op, last)
}

// answered reports whether an event is an answer of PD with a refusal, or with none.
func answered(ev *ports.Event, refusal ports.AdminRefusal) bool {
	return ev.Kind == ports.EventPlaced && ev.Admin != nil && ev.Admin.Refusal == refusal
}

// listedKeyspace returns the keyspace with a name from PD's list, nil if the event has none.
func listedKeyspace(ev *ports.Event, name string) *ports.Keyspace {
	if !answered(ev, ports.AdminAccepted) {
		return nil
	}
	i := slices.IndexFunc(ev.Admin.Keyspaces, func(k ports.Keyspace) bool { return k.Name == name })
	if i < 0 {
		return nil
	}
	k := ev.Admin.Keyspaces[i]
	return &k
}

// await asks for one event, and waits for it.
func await(ctx context.Context, ask func(ports.Sink)) (ports.Event, error) {
	sink := make(answers, 1)
	ask(sink)
	select {
	case ev := <-sink:
		return ev, nil
	case <-ctx.Done():
		return ports.Event{}, ctx.Err()
	}
}

// unanswered is the error of a call that PD did not answer before its context ended.
func unanswered(ctx context.Context, op string, last ports.Cause) error {
	e := refused(op, ErrUnavailable, "", "PD did not answer")
	e.setContextError(ctx)
	if last.Text != "" {
		e.Text = "PD did not answer: " + last.Text
	}
	return e
}
