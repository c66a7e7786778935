package pd

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/pingcap/kvproto/pkg/keyspacepb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// keyspacePage is the number of keyspaces requested from PD at a time. PD reads them in one etcd transaction, which
// fails with more than 128 (pkg/keyspace/keyspace.go: LoadRangeKeyspace). That lists 3,300 a second with PD 30 ms away.
const keyspacePage = 100

func (a *adminCall) listKeyspaces(ctx context.Context, reply *ports.AdminReply) error {
	for next := uint32(0); ; {
		r, err := keyspacepb.NewKeyspaceClient(a.conn).GetAllKeyspaces(ctx, &keyspacepb.GetAllKeyspacesRequest{
			Header: a.header, StartKeyspace: &keyspacepb.GetAllKeyspacesRequest_StartId{StartId: next}, Limit: keyspacePage,
		})
		if err = responseError(err, r); err != nil {
			return err
		}
		for _, meta := range r.GetKeyspaces() {
			reply.Keyspaces = append(reply.Keyspaces, convertKeyspace(meta))
			next = meta.GetId() + 1
		}
		if len(r.GetKeyspaces()) < keyspacePage {
			return nil
		}
	}
}

// maxHTTPResponse is the maximum number of bytes that are read from an HTTP response body.
const maxHTTPResponse = 64 << 10

// createKeyspace uses PD's HTTP API, because PD has no gRPC method for creating a keyspace.
func (a *adminCall) createKeyspace(ctx context.Context, reply *ports.AdminReply) error {
	tlsConfig, err := a.client.security.Config()
	if err != nil {
		return err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	defer transport.CloseIdleConnections() // also cancels a dial or a handshake, which would outlive the request
	if own := a.client.transport; own.Dialer != nil {
		transport.Proxy, transport.DialContext = nil, own.DialContext
	}
	body, err := json.Marshal(map[string]any{"name": a.req.Name, "config": map[string]string{}})
	if err != nil {
		return err
	}
	url := strings.TrimSuffix(a.client.members.sd.GetServingURL(), "/") + "/pd/api/v2/keyspaces"
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	post.Header.Set("Content-Type", "application/json")
	r, err := (&http.Client{Transport: transport}).Do(post)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	defer func() { _ = r.Body.Close() }()
	respBody, err := io.ReadAll(io.LimitReader(r.Body, maxHTTPResponse))
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	return parseCreatedKeyspace(r.StatusCode, respBody, &reply.Keyspace)
}

// httpErrorText returns the error in an HTTP response, which PD sends as a JSON string. The result begins like PD's
// error codes, by which [rejectionReason] recognizes a rejection.
func httpErrorText(body []byte) string {
	var text string
	if json.Unmarshal(body, &text) != nil {
		text = string(body)
	}
	if strings.HasPrefix(text, "[PD:") {
		return text
	}
	return "[PD:http]" + text
}

// parseCreatedKeyspace parses PD's HTTP response to a keyspace creation into k.
func parseCreatedKeyspace(code int, body []byte, k *ports.Keyspace) error {
	switch code {
	case http.StatusOK:
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return status.Error(codes.Unimplemented, "PD does not support creating keyspaces")
	default:
		return status.Error(codes.Unknown, httpErrorText(body))
	}
	var meta struct {
		ID     uint32
		Name   string
		State  string
		Config map[string]string
	}
	if err := json.Unmarshal(body, &meta); err != nil {
		return status.Error(codes.Internal, "PD returned a malformed keyspace")
	}
	*k = ports.Keyspace{
		ID: ports.KeyspaceID(meta.ID), Name: meta.Name, OwnGC: hasKeyspaceGC(meta.Config),
		State: ports.KeyspaceState(keyspacepb.KeyspaceState_value[meta.State]),
	}
	return nil
}
