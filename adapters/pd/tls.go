package pd

import "github.com/tikvx/tikvx/internal/dial"

// security returns the TLS settings.
func (c *Config) security() dial.Security {
	return dial.Security{CA: c.CA, Cert: c.Cert, Key: c.Key, TLS: c.TLS}
}

// transport returns the dialer and socket settings.
func (c *Config) transport() dial.Transport {
	return dial.Transport{Dialer: c.Dialer, NoRawSyscalls: c.NoRawSyscalls, NoFrameEdits: c.NoFrameEdits}
}
