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
	// links are all links that the connection has had. The last one is in use if alive is set.
	links []*link
	alive bool
	calls uint32
	// queued are the calls that no frame contains. For each link, sending are the calls of the frame that is being
	// passed to gRPC, and sent those of earlier frames.
	queued        []uint32
	sending, sent map[*link][]uint32
	answers       map[uint32]ports.EventKind
}

func (m *connModel) answer(kind ports.EventKind, calls []uint32) {
	for _, gen := range calls {
		m.answers[gen] = kind
	}
}

// connect gives the connection a link without a goroutine that writes.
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

// startSending takes a frame, whose sending lasts until finishSending.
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
	link.sent()
	if m.alive && link == m.conn.link {
		m.sent[link] = append(m.sent[link], m.sending[link]...)
	} else {
		m.answer(ports.EventLost, m.sending[link])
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
		m.answer(ports.EventUnsent, m.queued)
		m.answer(ports.EventLost, m.sent[link])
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
	require.Equal(t, m.answers, seen)
}

// TestLinkFailures compares a connection whose links fail, in any order and more than once, with a model.
func TestLinkFailures(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := New(Config{ClusterID: 1, Clock: stoppedClock{}})
		defer n.Close()
		m := &connModel{
			conn: n.conn(path{to: ports.Endpoint{Store: 1, Address: "nowhere"}}), box: &inbox{},
			sending: map[*link][]uint32{}, sent: map[*link][]uint32{}, answers: map[uint32]ports.EventKind{},
		}
		t.Repeat(map[string]func(*rapid.T){
			"connect": m.connect, "submit": m.submit, "start sending": m.startSending,
			"finish sending": m.finishSending, "fail": m.fail, "": m.check,
		})
	})
}
