package serve

import "time"

// ShortenLostResponseTimeout makes a call without a deadline fail as soon as PD's response is lost.
func (c *Cluster) ShortenLostResponseTimeout() { c.lostResponseTimeout = time.Millisecond }
