package app

// WithForwarding sends requests for an unreachable store through another store. This helps when the network between two
// zones fails partially: the store keeps its leaders, because the other stores still reach it, so without this option
// calls for their regions fail until the network is repaired.
//
// Forwarding starts about three seconds after a store became unresponsive, and only if the store responds to a
// forwarded probe. It stops within about a second after the store responds directly again. [Client.Health] shows
// whether it is in use. Requests to PD are not forwarded, nor are requests addressed to a whole store:
// [Admin.DestroyRange], [Admin.LockWaits], [Client.Ping] and [Client.StaleTimestamp].
//
// Forwarding is off by default, because the forwarding store carries the traffic of both stores. If the network does
// not implement [ports.Forwarder], the option causes [ErrMisuse].
func WithForwarding() ClientOption { return forwardingOption{} }

type forwardingOption struct{}

func (forwardingOption) applyClient(s *clientSettings) { s.forwarding = true }
