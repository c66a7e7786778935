package porttest

import (
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Mailbox is a [ports.Sink] that queues events until a test receives them. Its capacity must cover all expected events,
// because Post must not block the adapter. Leases are not released, so replies stay valid.
type Mailbox chan ports.Event

// Post implements [ports.Sink].
func (m Mailbox) Post(ev ports.Event) { m <- ev }

// Next waits for the next event, and fails the test after 20 seconds.
func (m Mailbox) Next(t *testing.T) ports.Event {
	t.Helper()
	select {
	case ev := <-m:
		return ev
	case <-time.After(waitTimeout):
		t.Fatal("no event was posted")
		return ports.Event{}
	}
}
