package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
)

var chrome context.Context // the shared browser; each test opens a tab

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	scratch, err := os.MkdirTemp("", "console-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(scratch)
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.UserDataDir(scratch+"/profile"), chromedp.Env("TMPDIR="+scratch), chromedp.StartTimeout(testenv.Timeout))
	// Chromium accepts a CA only from the user's or the system's store, which a test must not change.
	opts = append(opts, chromedp.IgnoreCertErrors)
	if os.Getuid() == 0 {
		opts = append(opts, chromedp.NoSandbox) // Chromium's sandbox does not work as root
	}
	allocator, end := chromedp.NewExecAllocator(context.Background(), opts...)
	defer end()
	var stop context.CancelFunc
	chrome, stop = chromedp.NewContext(allocator)
	defer stop()
	if err := chromedp.Do(chrome); err != nil {
		fmt.Fprintln(os.Stderr, "Chromium does not start (Debian's package chromium has it):", err)
		return 1
	}
	return m.Run()
}

// tab is a browser tab under test.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// open loads a URL in a tab with isolated storage. Any browser error fails the test: a content
// policy violation, an exception or a missing file.
func open(t *testing.T, url string) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(chrome, chromedp.WithNewBrowserContext())
	b := &tab{t: t, ctx: ctx}
	heard := make(chan struct{})
	messages := chromedp.Console(ctx)
	go func() {
		defer close(heard)
		for m, err := range messages {
			if err != nil {
				return // the tab is closed
			}
			if m.Type == chromedp.ConsoleException || m.Type == chromedp.ConsoleError && !expected(m) {
				t.Errorf("browser console: %s (%s %s)", m, m.Source, m.URL)
			}
		}
	}()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("page text:\n%s", b.text("body"))
		}
		cancel()
		<-heard
	})
	b.do(chromedp.EmulateViewport(1280, 800), chromedp.Navigate(url))
	return b
}

// openAs is like open, and logs in unless u is the zero User.
func openAs(t *testing.T, u testenv.User, url string) *tab {
	t.Helper()
	b := open(t, url)
	if u.Name != "" {
		b.logIn(u.Name, u.Password)
	}
	return b
}

// logIn logs in through the console's dialog.
func (b *tab) logIn(user, password string) {
	b.t.Helper()
	b.click("#who button", "Log in")
	for field, text := range map[string]string{"name": user, "password": password} {
		eval[bool](b, `document.querySelector('dialog:open [name=`+field+`]').focus() === undefined`)
		_, err := chromedp.Call(b.ctx, input.InsertText, input.InsertTextParams{Text: text})
		testenv.Must(b.t, err)
	}
	b.click("dialog:open button", "Log in")
	b.holds(`document.querySelector('dialog') === null`)
	b.shows("#who", user)
}

// reload keeps the login, and moves the focus to the start of the page.
func (b *tab) reload() {
	b.t.Helper()
	b.do(chromedp.Reload())
}

// expected matches errors that the console itself displays: rejected requests and unreachable
// nodes.
func expected(m chromedp.ConsoleMessage) bool {
	// The browser requests it at unpredictable times.
	gone := strings.HasSuffix(m.URL, ".svg") && strings.Contains(m.String(), "net::ERR_")
	return m.Source == "network" && (gone || strings.Contains(m.URL, "/api/v1/") || strings.Contains(m.URL, "/readyz"))
}

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testenv.Timeout)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		b.t.Fatal(err)
	}
}

// eval returns the value of an expression in the page.
func eval[T any](b *tab, expression string) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testenv.Timeout)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		b.t.Fatalf("%s: %v", expression, err)
	}
	return value
}

func quoted(s string) string {
	text, _ := json.Marshal(s) // cannot fail for a string
	return string(text)
}

// text returns the visible text of all matching elements.
func (b *tab) text(selector string) string {
	b.t.Helper()
	return eval[string](b, `[...document.querySelectorAll(`+quoted(selector)+`)].map(e => e.innerText).join('\n')`)
}

// shows waits until an element contains the text.
func (b *tab) shows(selector, want string) {
	b.t.Helper()
	testenv.Must(b.t, testenv.Poll(fmt.Sprintf("%s to show %q", selector, want), func() error {
		if got := b.text(selector); !strings.Contains(got, want) {
			return errors.New(got)
		}
		return nil
	}))
}

// holds waits until an expression in the page is true.
func (b *tab) holds(expression string) {
	b.t.Helper()
	testenv.Must(b.t, testenv.Poll(expression, func() error {
		if !eval[bool](b, expression) {
			return errors.New("it is not")
		}
		return nil
	}))
}

// click waits for a matching element with the text, and clicks it.
func (b *tab) click(selector, text string) {
	b.t.Helper()
	found := `[...document.querySelectorAll(` + quoted(selector) + `)].find(e => e.innerText.includes(` + quoted(text) + `))`
	b.holds(found + ` !== undefined`)
	eval[bool](b, found+`.click() === undefined`)
}

// size sets the viewport width.
func (b *tab) size(width, height int64) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, height))
}

// media emulates a CSS media feature.
func (b *tab) media(name, value string) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: name, Value: value}}}); err != nil {
		b.t.Fatal(err)
	}
}

// press sends key presses in order. A key that the page handles as a shortcut types no text.
func (b *tab) press(keys string) {
	b.t.Helper()
	for _, r := range keys {
		events := kb.Encode(r)
		down, up := events[0], events[len(events)-1]
		if len(events) == 3 {
			down.Text = events[1].Text
		}
		for _, e := range []*input.DispatchKeyEventParams{down, up} {
			if _, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, *e); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}

// accessible returns the accessibility tree, with one role and name per line.
func accessible(b *tab) string {
	b.t.Helper()
	tree, err := chromedp.Call(b.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		b.t.Fatal(err)
	}
	text := "\n"
	for _, n := range tree.Nodes {
		if !n.Ignored {
			text += strings.TrimSpace(valueOf(n.Role)+" "+valueOf(n.Name)) + "\n"
		}
	}
	return text
}

func valueOf(v *accessibility.Value) string {
	if v == nil {
		return ""
	}
	var text string
	_ = json.Unmarshal(v.Value, &text) // only text values have a name
	return text
}
