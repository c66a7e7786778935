package pages

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// The viewport of a laptop, in CSS pixels.
const laptopWidth, laptopHeight = 1366, 768

// browser is the context of the one browser that all tests share.
var browser context.Context

func TestMain(m *testing.M) {
	stop, err := startBrowser()
	if err != nil {
		fmt.Fprintln(os.Stderr, "pages:", err)
		os.Exit(1)
	}
	defer stop()
	m.Run()
}

func findBrowser() (string, error) {
	if name := os.Getenv("CHROMIUM"); name != "" {
		return exec.LookPath(name)
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome", "chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("no Chromium on PATH: install it, or set CHROMIUM to its path")
}

// startBrowser starts Chromium with an empty profile and without its background connections.
func startBrowser() (stop func(), err error) {
	path, err := findBrowser()
	if err != nil {
		return nil, err
	}
	allocator, stopProcess := chromedp.NewExecAllocator(context.Background(), append(
		chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.DisableGPU,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), // Chromium does not start as root with its sandbox
	)...)
	var closeBrowser func()
	browser, closeBrowser = chromedp.NewContext(allocator)
	stop = func() { closeBrowser(); stopProcess() }
	if err := chromedp.Do(browser); err != nil {
		stop()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return stop, nil
}

// tab is a page in the browser. Its methods fail the test on an error.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// open loads a URL in a new tab of a laptop's size. The test fails if the page throws an exception or violates its
// content security policy.
func open(t *testing.T, url string) *tab {
	t.Helper()
	ctx, closeTab := chromedp.NewContext(browser)
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	messages := chromedp.Console(ctx)
	var reader sync.WaitGroup
	reader.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			if m.IsException() || m.Source == "security" {
				t.Errorf("the page reports: %s", m)
			}
		}
	})
	t.Cleanup(func() { closeTab(); cancel(); reader.Wait() })
	p := &tab{t, ctx}
	p.do(chromedp.EmulateViewport(laptopWidth, laptopHeight), chromedp.Navigate(url))
	return p
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	require.NoError(p.t, chromedp.Do(p.ctx, steps...))
}

// eval returns the value of a JavaScript expression.
func eval[T any](p *tab, expression string) T {
	p.t.Helper()
	v, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](expression))
	require.NoError(p.t, err, expression)
	return v
}

// await waits until a JavaScript expression is true.
func (p *tab) await(expression string) {
	p.t.Helper()
	for !eval[bool](p, "Boolean("+expression+")") {
		require.NoError(p.t, p.nextFrame(), expression)
	}
}

// awaitText waits until an element that a selector matches contains a text.
func (p *tab) awaitText(selector, text string) {
	p.t.Helper()
	p.await(fmt.Sprintf("[...document.querySelectorAll(%q)].some(e => e.textContent.includes(%q))", selector, text))
}

// nextFrame waits until the page is drawn again.
func (p *tab) nextFrame() error {
	_, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool](
		"new Promise(done => requestAnimationFrame(() => done(true)))", chromedp.EvalAwaitPromise))
	return err
}

// texts returns the text of each element that a selector matches.
func (p *tab) texts(selector string) []string {
	p.t.Helper()
	return eval[[]string](p, fmt.Sprintf("[...document.querySelectorAll(%q)].map(e => e.textContent)", selector))
}

// click clicks with the mouse on the first element that a selector matches and that contains a text.
func (p *tab) click(selector, text string) {
	p.t.Helper()
	at := eval[[]float64](p, fmt.Sprintf(`(() => {
		const e = [...document.querySelectorAll(%q)].find(e => e.textContent.includes(%q));
		e.scrollIntoView({block: "nearest"});
		const box = e.getBoundingClientRect();
		return [box.x + Math.min(box.width / 2, 12), box.y + box.height / 2];
	})()`, selector, text))
	p.do(chromedp.MouseClickXY(at[0], at[1]))
}

// capture returns a PNG of the viewport in a colour scheme, "light" or "dark".
func (p *tab) capture(scheme string) []byte {
	p.t.Helper()
	_, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
	require.NoError(p.t, err)
	require.NoError(p.t, p.nextFrame()) // a canvas changes its colours only then
	image, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
	require.NoError(p.t, err)
	return image
}

// screenshot writes out/pages/NAME-light.png and NAME-dark.png.
func (p *tab) screenshot(name string) {
	p.t.Helper()
	dir := filepath.Join("..", "..", "out", "pages")
	require.NoError(p.t, os.MkdirAll(dir, 0o755))
	for _, scheme := range []string{"dark", "light"} {
		require.NoError(p.t, os.WriteFile(filepath.Join(dir, name+"-"+scheme+".png"), p.capture(scheme), 0o644))
	}
}
