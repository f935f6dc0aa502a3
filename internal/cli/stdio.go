package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/cli/supervise"
)

// dash is the file name for standard input or output.
const dash = "-"

var standardInput = sync.OnceValues(func() ([]byte, error) {
	defer supervise.ExitOnSignal()()
	return files.ReadAll(os.Stdin, "standard input")
})

// readInput reads a file, or standard input if path is "-". Standard input and pipes are read
// once and cached.
func readInput(path string) ([]byte, error) {
	if path == dash {
		return standardInput()
	}
	if files.MayBlock(path) { // the writer may never appear
		defer supervise.ExitOnSignal()()
	}
	return files.Read(path)
}

// isStream reports whether path is standard input or a pipe.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return path == dash || err == nil && info.Mode()&os.ModeNamedPipe != 0
}

// cancelableInput returns standard input or a pipe as a reader that fails when the command is
// canceled. Opening a FIFO, and a direct read from a terminal or pipe, cannot be interrupted.
func cancelableInput(cmd *cobra.Command, path string) io.ReadCloser {
	ctx := cmd.Context()
	r, w := io.Pipe()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	go func() { // may run until the process exits
		defer stop()
		w.CloseWithError(copyStream(w, cmd, path))
	}()
	return r
}

func copyStream(w io.Writer, cmd *cobra.Command, path string) error {
	in := cmd.InOrStdin()
	if path != dash {
		f, err := os.Open(path)
		if err != nil {
			return files.Explain(err)
		}
		defer f.Close()
		in = f
	}
	_, err := io.Copy(w, in)
	return err
}

// unlinkedTempFile returns an unlinked temporary file, which cannot be left behind even after a
// crash. The image has no /tmp, so the data directory is the fallback.
func unlinkedTempFile() (*os.File, error) {
	f, err := os.CreateTemp("", ".coordd-*")
	if dir := os.Getenv("COORDD_DATA_DIR"); err != nil && dir != "" && os.Getenv("TMPDIR") == "" {
		f, err = os.CreateTemp(dir, ".coordd-*")
	}
	if err != nil {
		return nil, fmt.Errorf("failed to create a temporary file (check $TMPDIR): %w", err)
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// warningPrinter returns a function that prints a warning to standard error.
func warningPrinter(cmd *cobra.Command) func(message string) {
	return func(message string) { fmt.Fprintf(cmd.ErrOrStderr(), "coordd: warning: %s\n", message) }
}

// rejectTerminal returns an error if binary output would go to a terminal.
func rejectTerminal(out io.Writer, noun string) error {
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return usagef("cannot write %s to a terminal; redirect the output to a file or pipe", noun)
	}
	return nil
}

// isInteractive reports whether stdin and stderr are terminals, so that the user can be prompted.
func isInteractive(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd())) && isTerminal(cmd.ErrOrStderr())
}

// confirmed prompts the user and reports whether the reply is yes.
func confirmed(cmd *cobra.Command, prompt string) bool {
	fmt.Fprint(cmd.ErrOrStderr(), prompt+" [y/N] ")
	response, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil {
		fmt.Fprintln(cmd.ErrOrStderr()) // terminate the prompt line
	}
	response = strings.ToLower(strings.TrimSpace(response))
	return response == "y" || response == "yes"
}
