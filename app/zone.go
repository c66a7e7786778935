package app

import "github.com/tikvx/tikvx/ports"

// WithZone sets the availability zone in which the client runs. The name is compared with the stores' "zone" label
// (TiKV: server.labels). [Cost] then counts cross-zone traffic, and reads with [Closest] or [StaleRead] try stores in
// this zone first. Other requests are routed as before. Without the option, and for stores without the label, no
// traffic counts as cross-zone.
func WithZone(name string) ClientOption { return zoneOption(name) }

type zoneOption string

func (o zoneOption) applyClient(s *clientSettings) { s.zone = string(o) }

// zoneLabel returns the store label for the named zone.
func zoneLabel(name string) ports.Label { return ports.Label{Key: "zone", Value: name} }
