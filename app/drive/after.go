package drive

import "context"

// AfterFunc calls f after ctx is done, unless stop was called first. Use it instead of [context.AfterFunc] if f uses
// the driver.
func (d *Driver) AfterFunc(ctx context.Context, f func()) (stop func() bool) {
	if after := d.cfg.Host.AfterFunc; after != nil {
		return after(ctx, f)
	}
	return context.AfterFunc(ctx, func() {
		d.admit()
		f()
	})
}
