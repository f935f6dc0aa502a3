package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/base/yamlfile"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
)

// annotationNoEnv marks flags that can only be set on the command line.
const annotationNoEnv = "coordd_no_env"

// envName returns the environment variable for a flag.
func envName(flag string) string {
	return "COORDD_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// envNote returns the suffix of a flag's usage that names its environment variable.
func envNote(flag string) string { return " [$" + envName(flag) + "]" }

// showEnv appends the environment variable to the usage of each flag of cmd and its subcommands.
func showEnv(cmd *cobra.Command) {
	add := func(f *pflag.Flag) {
		env := envName(f.Name)
		if configurable(f) && !strings.Contains(f.Usage, env) {
			f.Usage += envNote(f.Name)
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.PersistentFlags().VisitAll(add)
	for _, c := range cmd.Commands() {
		showEnv(c)
	}
}

// commandLineOnly restricts flags to the command line, because their environment variables can have
// another meaning: `lock run` exports COORDD_FENCE and COORDD_SESSION to its child to describe its
// own lock.
func commandLineOnly(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		f := flags.Lookup(name)
		if f.Annotations == nil {
			f.Annotations = make(map[string][]string)
		}
		f.Annotations[annotationNoEnv] = []string{"true"}
	}
}

func configurable(f *pflag.Flag) bool {
	return f.Name != "help" && f.Annotations[annotationNoEnv] == nil
}

// resolveSettings fills unset flags from the environment, then from the --config file, and marks
// them as changed.
func resolveSettings(flags *pflag.FlagSet, getenv func(string) string) error {
	return fillSettings(flags, configPath(flags, getenv), getenv)
}

// configPath returns the path of the --config file, or "" if none is set.
func configPath(flags *pflag.FlagSet, getenv func(string) string) string {
	if f := flags.Lookup("config"); f == nil {
		return ""
	} else if path := f.Value.String(); path != "" {
		return path
	}
	return getenv(envName("config"))
}

// fillSettings is like resolveSettings, with an explicit path that may be empty.
func fillSettings(flags *pflag.FlagSet, path string, getenv func(string) string) error {
	var file map[string]setting
	if path != "" {
		err := files.CheckShellSyntax(path)
		if err != nil {
			return usagef("invalid --config: %w", err)
		}
		if file, err = readSettings(path); err != nil {
			if e := files.ExplainIn("", err); e != nil && e.Transient {
				return localFailure(err)
			}
			if mountErr := files.NotMounted(path); mountErr != nil && errors.Is(err, fs.ErrNotExist) {
				return localFailure(fmt.Errorf("failed to read the configuration file: %w", mountErr))
			}
			return &failure{exit: exitUsage, code: "BAD_REQUEST", err: err}
		}
		inOrder := slices.SortedFunc(maps.Values(file), func(a, b setting) int { return a.line - b.line })
		for _, s := range inOrder { // report the first unknown key, deterministically
			if f := flags.Lookup(s.key); f == nil || !configurable(f) || s.key == "config" {
				if f == nil && isForeignClientKey(flags, s.key) {
					continue
				}
				serve, _, _ := newServe()
				if path == getenv(envName("config")) && s.key != "config" && serve.Flags().Lookup(s.key) != nil {
					// Ignore `serve` keys, because on a node's host $COORDD_CONFIG points all
					// commands at the node's configuration file.
					continue
				}
				return usagef("%s:%d: unknown key %q", path, s.line, s.key)
			}
		}
	}
	var errs []error
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed || !configurable(f) || f.Name == "config" {
			return
		}
		if v := getenv(envName(f.Name)); v != "" {
			markFilled(f, "$"+envName(f.Name))
			if err := flags.Set(f.Name, v); err != nil {
				errs = append(errs, usagef("invalid value %q in %s: %w", v, envName(f.Name), flagvalue.Cause(err)))
			}
			return
		}
		if s, ok := file[f.Name]; ok {
			markFilled(f, f.Name+" in the --config file")
			if s.warning != "" {
				f.Annotations[annotationWarning] = []string{s.warning}
			}
			if err := setFromFile(flags, f, s); err != nil {
				errs = append(errs,
					usagef("%s:%d: invalid value for %s: %w", path, s.line, s.key, flagvalue.Cause(err)))
			}
		}
	})
	if len(errs) > 0 {
		return errs[0]
	}
	return nil
}

// isForeignClientKey reports whether a command ignores a key that it lacks, so that all commands
// can share the file of `lock run`. Other keys remain errors: ignoring `dry-run` would do harm.
func isForeignClientKey(flags *pflag.FlagSet, key string) bool {
	if flags.Lookup("nats-listen") != nil { // a node's file
		return false
	}
	run, _, err := newRoot().Find([]string{"lock", "run"})
	return err == nil && run.Flag(key) != nil && configurable(run.Flag(key))
}

// rejectEmptyPipe fails if the configuration of a client command is an empty pipe, because the command
// would use the default cluster. `serve` has its own rule for an empty configuration.
func rejectEmptyPipe(cmd *cobra.Command, path string) error {
	if path == "" || cmd.Flag("nats-url") == nil || !isEmptyConfig(path) {
		return nil
	}
	text, err := readInput(path)
	if err != nil {
		return err
	}
	info, err := files.Stat(path)
	if path == dash {
		path = "on standard input"
		info, err = os.Stdin.Stat()
	}
	// Some runtimes connect a child with a socket instead of a pipe.
	piped := err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0
	// Nested commands share the offset of a file on standard input.
	consumed := err == nil && len(text) == 0 && info.Size() > 0
	if !piped && !consumed {
		return nil
	}
	return usagef("the configuration pipe %s is empty: its producer failed, or an outer command has consumed it; "+
		"check the producer, or give nested commands the path of a regular file", path)
}

// isEmptyConfig reports whether the configuration at path contains only white space.
func isEmptyConfig(path string) bool {
	text, err := readInput(path)
	return err == nil && len(bytes.TrimSpace(files.DecodeText(text))) == 0
}

// annotationFilled records the source of a flag value that came from the environment or the file.
const annotationFilled = "coordd_filled"

// annotationWarning holds a warning about the YAML syntax of a flag's value in the file.
const annotationWarning = "coordd_warning"

// fileWarnings returns the warnings about the values that came from the file.
func fileWarnings(flags *pflag.FlagSet) (warnings []string) {
	flags.VisitAll(func(f *pflag.Flag) { warnings = append(warnings, f.Annotations[annotationWarning]...) })
	return warnings
}

func markFilled(f *pflag.Flag, from string) {
	if f.Annotations == nil {
		f.Annotations = make(map[string][]string)
	}
	f.Annotations[annotationFilled] = []string{from}
}

// onCommandLine reports whether a flag was set on the command line.
func onCommandLine(f *pflag.Flag) bool { return f.Changed && f.Annotations[annotationFilled] == nil }

// setting is one key in a configuration file.
type setting struct {
	key     string
	line    int
	values  []string // a scalar, the items of a list, or the key=value pairs of a mapping
	list    bool
	isNull  bool // the key has no value
	warning string
}

func setFromFile(flags *pflag.FlagSet, f *pflag.Flag, s setting) error {
	// Empty nonEmptySettings settings are reported later, as an error at bootstrap and as a warning
	// otherwise.
	if s.isNull && !slices.Contains(nonEmptySettings, f.Name) {
		return errValueType
	}
	if !s.list {
		return flags.Set(f.Name, s.values[0])
	}
	var err error
	switch v := f.Value.(type) {
	case *flagvalue.List:
		err = v.Set(strings.Join(s.values, "\n"))
	case *flagvalue.Metadata:
		err = v.Add(s.values)
	default:
		err = errors.New("must be a single value, not a list")
	}
	f.Changed = err == nil
	return err
}

// readSettings reads a YAML file that maps flag names to values. A value is a scalar, a list of
// scalars, or a mapping of scalars (for k=v flags).
func readSettings(path string) (map[string]setting, error) {
	text, err := readInput(path)
	if err != nil {
		return nil, fmt.Errorf("failed to read the configuration file: %w", err)
	}
	doc, dec, err := yamlfile.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(doc.Content) == 0 {
		return nil, nil // an empty file is valid
	}
	var extra yaml.Node
	if err := dec.Decode(&extra); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: must contain only one YAML document", path)
	}
	root := doc.Content[0]
	if root.Kind == yaml.ScalarNode && root.Tag == "!!null" {
		return nil, nil
	}
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s:%d: must be a mapping of names to values", path, root.Line)
	}
	out := make(map[string]setting)
	for i := 0; i+1 < len(root.Content); i += 2 {
		k, v := root.Content[i], root.Content[i+1]
		if old, dup := out[k.Value]; dup {
			return nil, fmt.Errorf("%s:%d: duplicate key %q, first set on line %d", path, k.Line, k.Value, old.line)
		}
		s := setting{key: k.Value, line: k.Line, isNull: v.Kind == yaml.ScalarNode && v.Tag == "!!null"}
		s.warning = yamlfile.TagWarning(fmt.Sprintf("%s:%d: the value of %s", path, k.Line, k.Value), v)
		if s.values, s.list, err = scalars(v); err != nil {
			return nil, fmt.Errorf("%s:%d: %s: %w", path, v.Line, k.Value, err)
		}
		out[k.Value] = s
	}
	return out, nil
}

var errValueType = errors.New("must be a value, a list of values or a mapping of names to values")

// scalars returns the values of a YAML node, and whether the node is a list or mapping. A null node
// yields one empty value.
func scalars(n *yaml.Node) (values []string, list bool, err error) {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if n.Kind == yaml.ScalarNode && n.Tag == "!!null" {
		return []string{""}, false, nil
	}
	scalar := func(n *yaml.Node) (string, error) {
		if n.Kind != yaml.ScalarNode || n.Tag == "!!null" {
			return "", errValueType
		}
		return n.Value, nil
	}
	switch n.Kind {
	case yaml.ScalarNode:
		v, err := scalar(n)
		return []string{v}, false, err
	case yaml.SequenceNode:
		for _, c := range n.Content {
			v, err := scalar(c)
			if err != nil {
				return nil, false, err
			}
			values = append(values, v)
		}
		return values, true, nil
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			v, err := scalar(n.Content[i+1])
			if err != nil {
				return nil, false, err
			}
			values = append(values, n.Content[i].Value+"="+v)
		}
		return values, true, nil
	}
	return nil, false, errValueType
}
