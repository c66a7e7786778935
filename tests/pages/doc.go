// Package pages tests the project's web pages in headless Chromium. It is a module of its own, so that users of the
// library do not depend on the browser's driver. Run it with make pages.
//
// The variable CHROMIUM names the browser. Without it, the tests search PATH. They leave screenshots in out/pages.
package pages
