package s3store

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/backup"
)

func TestListingsMarkArchivedObjects(t *testing.T) {
	const restoring = "<RestoreStatus><IsRestoreInProgress>true</IsRestoreInProgress></RestoreStatus>"
	const restored = "<RestoreStatus><RestoreExpiryDate>2030-01-01T00:00:00.000Z</RestoreExpiryDate></RestoreStatus>"
	for _, c := range []struct {
		class, status     string
		lacksHeader, want bool
	}{
		{class: "STANDARD"}, {class: "GLACIER_IR"}, {class: "GLACIER", status: restored},
		{class: "DEEP_ARCHIVE", want: true}, {class: "GLACIER", status: restoring, want: true},
		{class: "GLACIER", lacksHeader: true, want: true},
	} {
		serve(t, func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			var status string
			if r.Header.Get("X-Amz-Optional-Object-Attributes") == "RestoreStatus" {
				if c.lacksHeader {
					reject(w, http.StatusNotImplemented, "NotImplemented")
					return
				}
				status = c.status
			}
			fmt.Fprintf(w, "<ListBucketResult><Contents><Key>a</Key><Size>7</Size><StorageClass>%s</StorageClass>%s"+
				"</Contents></ListBucketResult>", c.class, status)
		})
		list, err := open(t, "s3://bucket").List(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, []backup.Object{{Name: "a", Size: 7, Archived: c.want}}, list, c)
	}
}
