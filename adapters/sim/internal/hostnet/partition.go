package hostnet

import "time"

type partition struct {
	blocks func(from, to *Machine) bool
	end    time.Time
}

// Partition keeps the packets of some machines from reaching some others for d, and replaces the previous partition. No
// connection breaks: since TCP retransmits, handshakes, data and the ends of streams arrive after the partition.
func (n *Network) Partition(d time.Duration, blocks func(from, to *Machine) bool) {
	n.partition.Store(&partition{blocks, time.Now().Add(d)})
}

// heldFor returns how long a partition still holds back the machine's packets to another machine.
func (m *Machine) heldFor(to *Machine) time.Duration {
	if p := m.network.partition.Load(); p != nil && m != to && p.blocks(m, to) {
		return max(0, time.Until(p.end))
	}
	return 0
}

// roundTrip returns the time until the response to a packet that the machine sends now.
func (m *Machine) roundTrip(to *Machine) time.Duration {
	return 2*Latency + max(m.heldFor(to), to.heldFor(m))
}
