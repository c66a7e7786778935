package sim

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
