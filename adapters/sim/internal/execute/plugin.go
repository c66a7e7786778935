package execute

import (
	"fmt"
	"math"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// Plugin is a read-only raw coprocessor plug-in. It receives the request's data and the raw pairs of the request's
// ranges in one region, and must not modify the pairs. The store returns the function's error in the same way as TiKV
// returns a plug-in's error.
type Plugin func(pairs []ports.Pair, data []byte) ([]byte, error)

// runPlugin executes a plug-in (src/coprocessor_v2/endpoint.rs: handle_request_impl).
func (srv *Server) runPlugin(
	q *ports.RawCoprocessorRequest, data mvcc.Raw, x mvcc.Extent, reply *ports.RawCoprocessorReply,
) {
	if len(srv.Plugins) == 0 {
		// TiKV's message if coprocessor-v2.coprocessor-plugin-directory is not set
		reply.Text = "Coprocessor plugin is disabled!"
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
	result, err := run(found.Pairs, slices.Clone(q.Data))
	if reply.Data = result; err != nil {
		reply.Data, reply.Text = nil, err.Error()
	}
}
