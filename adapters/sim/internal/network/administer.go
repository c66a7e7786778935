package network

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Administer implements [ports.Admin].
func (c *Client) Administer(req *ports.AdminRequest, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	if !c.intercepted(Submission{Admin: req, Deadline: deadline, Tok: tok, Sink: sink}) {
		c.submitAdmin(req, deadline, tok, sink)
	}
}

func (c *Client) submitAdmin(req *ports.AdminRequest, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	q := c.newDetailedQuery(deadline, tok, sink)
	kept := *req
	kept.Regions = slices.Clone(req.Regions)
	q.admin = &kept
	c.network.sendToPD(q, stepPDRequest)
}

// AdministerServiceGC implements [ports.ServiceGC].
func (c *Client) AdministerServiceGC(req *ports.AdminRequest, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.Administer(req, deadline, tok, sink)
}

// UseKeyspace implements [ports.KeyspaceUser].
func (c *Client) UseKeyspace(k ports.Keyspace) { c.keyspace = &k }

// SafePoint implements [ports.SafePointSource].
func (c *Client) SafePoint(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	q := c.newDetailedQuery(deadline, tok, sink)
	q.isSafePoint = true
	c.network.sendToPD(q, stepPDRequest)
}
