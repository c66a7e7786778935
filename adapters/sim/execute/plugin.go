package execute

import (
	"fmt"
	"math"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Plugin is a coprocessor plug-in that reads: it gets the raw pairs of a request's ranges in one region, which it must
// not change, and the data of the request. An error is answered as TiKV answers those of plug-ins.
type Plugin func(pairs []ports.Pair, data []byte) ([]byte, error)

// runPlugin executes a plug-in (src/coprocessor_v2/endpoint.rs: handle_request_impl).
func (srv *Server) runPlugin(
	q *ports.RawCoprocessorRequest, data mvcc.Raw, x mvcc.Extent, reply *ports.RawCoprocessorReply,
) {
	if len(srv.Plugins) == 0 {
		reply.Text = "Coprocessor plugin is disabled!" // as without coprocessor-v2.coprocessor-plugin-directory
		return
	}
	run := srv.Plugins[q.Plugin]
	if run == nil {
		reply.Text = fmt.Sprintf("No registered coprocessor with name '%s'", q.Plugin)
		return
	}
	var found ports.RawScanReply
	for _, r := range q.Ranges {
		var part ports.RawScanReply
		data.Scan(&ports.RawScanRequest{Range: r, Limit: math.MaxUint32}, x, &part)
		found.Pairs = append(found.Pairs, part.Pairs...)
	}
	answer, err := run(found.Pairs, slices.Clone(q.Data))
	if reply.Data = answer; err != nil {
		reply.Data, reply.Text = nil, err.Error()
	}
}
