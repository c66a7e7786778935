package app

// WithForwarding lets requests go through another store to one that the client cannot reach, as when the network
// between two zones fails in part. Such a store keeps its leaders, since the other stores still reach it, so that
// without this option calls for their regions fail until the network is repaired.
//
// Forwarding begins about three seconds after a store fell silent, and only if the store answers a probe through the
// other one. It ends within about a second when the store answers directly again. [Client.Health] shows it. Requests
// to PD are not forwarded, nor are those for a whole store: [Admin.DestroyRange], [Admin.LockWaits], [Client.Ping] and
// [Client.StaleTimestamp].
//
// The default is no forwarding, because the other store carries the traffic of both. A network that is no
// [ports.Forwarder] makes the option [ErrMisuse].
func WithForwarding() ClientOption { return forwardingOption{} }

type forwardingOption struct{}

func (forwardingOption) applyClient(s *clientSettings) { s.forwarding = true }
