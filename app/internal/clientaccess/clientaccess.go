// Package clientaccess gives the subpackages of app the [app.Access] of a client.
package clientaccess

import "github.com/tikvx/tikvx/app"

// Of returns the access to db, with the client's default read options and no timestamp.
func Of(db *app.Client) app.Access { return app.AccessOf(db.SnapshotAt(0)) }
