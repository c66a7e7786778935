package grpc

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// connModel compares a connection with a simple model: a list of the calls in each state.
type connModel struct {
	conn *conn
	box  *inbox
	// links holds every link that the connection has opened. The last link is current if alive is set.
	links []*link
	alive bool
	calls uint32
	// queued holds the calls that are in no frame yet. For each link, sending holds the calls in the frame that is being
	// passed to gRPC, and sent holds the calls in earlier frames.
	queued        []uint32
	sending, sent map[*link][]uint32
	expected      map[uint32]ports.EventKind
}

func (m *connModel) expect(kind ports.EventKind, calls []uint32) {
	for _, gen := range calls {
		m.expected[gen] = kind
	}
}

// connect gives the connection a link that has no writer goroutine.
func (m *connModel) connect(*rapid.T) {
	if !m.alive {
		m.conn.link = newLink(m.conn, 1000)
		m.links, m.alive = append(m.links, m.conn.link), true
	}
}

func (m *connModel) submit(t *rapid.T) {
	if !m.alive {
		return
	}
	m.calls++
	require.True(t, m.conn.submit(m.conn.network.testCall(m.calls, m.box, 1), 1000))
	m.queued = append(m.queued, m.calls)
}

// startSending builds the next frame, which counts as being sent until finishSending.
func (m *connModel) startSending(t *rapid.T) {
	if !m.alive || len(m.queued) == 0 {
		return
	}
	current := m.conn.link
	if len(m.sending[current]) > 0 {
		return
	}
	frame, _ := current.nextFrame()
	require.NotNil(t, frame.data)
	m.sending[current], m.queued = m.queued, nil
}

// finishSending reports to a link, which may have ended, that gRPC has accepted its frame.
func (m *connModel) finishSending(t *rapid.T) {
	if len(m.links) == 0 {
		return
	}
	link := rapid.SampledFrom(m.links).Draw(t, "link")
	link.onFrameAccepted()
	if m.alive && link == m.conn.link {
		m.sent[link] = append(m.sent[link], m.sending[link]...)
	} else {
		m.expect(ports.EventLost, m.sending[link])
	}
	delete(m.sending, link)
}

// fail reports an error of a link, which may have ended already.
func (m *connModel) fail(t *rapid.T) {
	if len(m.links) == 0 {
		return
	}
	link := rapid.SampledFrom(m.links).Draw(t, "link")
	current := m.links[len(m.links)-1]
	m.conn.fail(link, brokenStream)
	if m.alive && link == current {
		m.alive = false
		m.expect(ports.EventUnsent, m.queued)
		m.expect(ports.EventLost, m.sent[link])
		m.queued = nil
	}
}

func (m *connModel) check(t *rapid.T) {
	require.Equal(t, m.alive, m.conn.link != nil)
	seen := map[uint32]ports.EventKind{}
	for _, ev := range m.box.events {
		require.NotContains(t, seen, ev.Tok.Gen, "answered twice")
		seen[ev.Tok.Gen] = ev.Kind
	}
	require.Equal(t, m.expected, seen)
}

// Links fail in any order and more than once. Each call must fail exactly as the model predicts.
func TestLinkFailuresMatchModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := New(Config{ClusterID: 1, Clock: stoppedClock{}})
		defer n.Close()
		m := &connModel{
			conn: n.conn(path{to: ports.Endpoint{Store: 1, Address: "nowhere"}}), box: &inbox{},
			sending: map[*link][]uint32{}, sent: map[*link][]uint32{}, expected: map[uint32]ports.EventKind{},
		}
		t.Repeat(map[string]func(*rapid.T){
			"connect": m.connect, "submit": m.submit, "start sending": m.startSending,
			"finish sending": m.finishSending, "fail": m.fail, "": m.check,
		})
	})
}
