package sim

import "github.com/tikvx/tikvx/ports"

// SetStoreVersion sets the version that a store reports to PD, such as "8.5.5". Between [World.Crash] and
// [World.Restart] this simulates a change of the store's binary. A request for a shared lock that reaches a store with
// a version below 8.5.6 is a [Violation]. So is a prewrite that would crash the change feed of a version below 8.5.4.
// A store below 8.5.6 returns no commit timestamps with values. In all other respects a store whose version is below
// master's, 9.0.0-beta.2, behaves as with [Config.TiKV85], and any other like master.
func (w *World) SetStoreVersion(id ports.StoreID, version string) {
	w.store(id).SetVersion(version)
	w.pd.Learn()
}

// OnViolation sets the function that is called at each violation, replacing any previous one. Without such a function
// the world panics at the first violation, unless a [Wall] runs it in real time.
func (w *World) OnViolation(f func(Violation)) { w.server.Violated = f }

// InstallPlugin installs a plug-in on all stores, replacing any plug-in of the same name. The plug-in matches every
// version that a request asks for.
func (w *World) InstallPlugin(name string, p Plugin) {
	if w.server.Plugins == nil {
		w.server.Plugins = map[string]Plugin{}
	}
	w.server.Plugins[name] = p
}
