package remedy

import "strings"

// names lists the equivalent phrases. A phrase precedes its own prefixes. Each library phrase is
// qualified, so that no other text contains it.
var names = []struct{ library, daemon string }{
	{"node.Config.Members", "--peers"},
	{"node.Config.Join", "--join"},
	{"(node.Config.NameHash)", "(--cluster)"},
	{"kind of node.Config.Transport", "--peer-transport"},
	{"tcp.Config.Listen", "--peer-listen"},
	{"tcp.Config.Credentials", "--node-tls-cert, --node-tls-key and --node-tls-ca"},
	{"tcp.Config.Plaintext", "--insecure"},
	{"a node's HTTP client port", "a node's --http-listen port"},
	{"a node's NATS client port", "a node's --nats-listen port"},
	{"badgerlog.Options.Dir", "--data-dir"},
	{"the badgerlog.Options.Member of", "--name"},
	{"set credentials.Config.Cluster to", "set --cluster"},
	{"and badgerlog.Options.ClusterName", "--cluster"},
	{"call `Node.ReplaceMember", "run `coordd member replace"},
	{"call `node.LoadSurvivor` with badgerlog.Options.AcceptLoss", "run `coordd member recover --accept-loss`"},
	{"call `node.LoadSurvivor`", "run `coordd member recover`"},
	{"`node.LoadBackup`", "`coordd snapshot restore`"},
	{"`credentials.NewAuthority`", "`coordd pki init`"},
	{"`credentials.Authority.Issue` for `", "`coordd pki issue --name "},
}

var toLibrary, toDaemon = newReplacers()

func newReplacers() (library, daemon *strings.Replacer) {
	var forward, backward []string
	for _, name := range names {
		forward = append(forward, name.daemon, name.library)
		backward = append(backward, name.library, name.daemon)
	}
	return strings.NewReplacer(forward...), strings.NewReplacer(backward...)
}

// ForLibrary replaces the daemon's names in text with the library's.
func ForLibrary(text string) string { return toLibrary.Replace(text) }

// ForDaemon replaces the library's names in text with the daemon's.
func ForDaemon(text string) string { return toDaemon.Replace(text) }

// DaemonError applies ForDaemon to the text of err, which may be nil. The result matches err.
func DaemonError(err error) error {
	if err == nil || ForDaemon(err.Error()) == err.Error() {
		return err
	}
	return &daemonError{err}
}

type daemonError struct{ err error }

func (e *daemonError) Error() string { return ForDaemon(e.err.Error()) }
func (e *daemonError) Unwrap() error { return e.err }
