package pd

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

func TestHTTPErrorKeepsPDsText(t *testing.T) {
	parse := func(body string) error {
		return parseCreatedKeyspace(http.StatusInternalServerError, []byte(body), &ports.Keyspace{})
	}
	const noStore = "[PD:cluster:ErrNotBootstrapped]TiKV cluster not bootstrapped, please start TiKV first"
	require.Equal(t, noStore, status.Convert(parse(`"`+noStore+`"`)).Message())
	require.Equal(t, ports.AdminRefusedKeyspaceExists, rejectionReason(parse(`"keyspace already exists"`)))
	require.Equal(t, ports.AdminRefusedOther, rejectionReason(parse("<html>")))
}
