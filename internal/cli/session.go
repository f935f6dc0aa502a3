package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/daemon/flagvalue"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

func sessionCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "session", Short: "List, inspect, open and close sessions"}
	parentCommand(cmd)
	c := addClientFlags(cmd)
	cmd.AddCommand(sessionListCommand(c), sessionGetCommand(c), sessionOpenCommand(c), sessionCloseCommand(c))
	return cmd
}

func sessionListCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the sessions in a namespace",
		Args:    exactly(0),
		Example: "  coordd session ls --owner worker-",
	}
	var owner string
	var p pageFlags
	cmd.Flags().StringVar(&owner, "owner", "", "list only sessions whose owner has this prefix")
	commandLineOnly(cmd.Flags(), "owner")
	p.add(cmd)
	contains := addContains(cmd, "owner")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return list(c, cmd, &p, &listing[*coorddv1.SessionListReply]{
			field: "sessions", prefix: owner, header: sessionHeader,
			request: listSessions(*contains),
			rows: func(r *coorddv1.SessionListReply) (rows [][]string) {
				for _, s := range r.GetSessions() {
					rows = append(rows, sessionRow(s))
				}
				return rows
			},
		})
	}
	return cmd
}

var sessionHeader = []string{"SESSION", "OWNER", "TTL", "EXPIRES", "GENERATION", "HOLDS", "WAITS", "METADATA"}

func sessionRow(s *coorddv1.SessionInfo) []string {
	return []string{strconv.FormatUint(s.GetSession(), 10), columnText(s.GetOwner()), seconds(s.GetTtl().AsDuration()),
		seconds(s.GetExpiresIn().AsDuration()), strconv.FormatUint(s.GetGeneration(), 10),
		strconv.FormatUint(s.GetHolds(), 10), strconv.FormatUint(s.GetWaits(), 10), metadataText(s.GetMetadata())}
}

// metadataText formats metadata for a table cell, sorted by key.
func metadataText(md map[string]string) string {
	var pairs []string
	for k, v := range md {
		pairs = append(pairs, k+"="+v)
	}
	slices.Sort(pairs)
	if len(pairs) == 0 {
		return ""
	}
	return columnText(strings.Join(pairs, ","))
}

func sessionOpenCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{Use: "open --secret-file F", Short: "Open a session for use in a script", Args: exactly(0),
		Long: "Open a session, write its secret to a file, and print its ID.\n\n" +
			"The session outlives this command but is not renewed. Its locks and\n" +
			"reservations are released when --ttl expires or you run `coordd session close`.\n\n" +
			"Use this in scripts that reserve numbers from gapless sequences. For locks, use\n" +
			"`coordd lock run`, which renews its session and stops the command before the\n" +
			"lock expires.",
		Example: "  session=$(coordd session open --ttl 10m --secret-file s)\n" +
			"  coordd session close $session --secret-file s"}
	var secretFile, owner string
	var ttl time.Duration
	var metadata map[string]string
	f := cmd.Flags()
	f.StringVar(&secretFile, "secret-file", "", "write the session secret to this file, with mode 0600")
	f.DurationVar(&ttl, "ttl", 15*time.Second, "session lifetime, 1s to 24h")
	f.StringVar(&owner, "owner", "", "session owner shown to other clients (default program, PID and host)")
	flagvalue.MetadataVar(f, &metadata, "metadata", "metadata to attach to the session, visible to other clients")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch {
		case secretFile == "":
			return usagef("open requires --secret-file: the session cannot be used without its secret")
		case ttl < time.Second || ttl > 24*time.Hour:
			return usagef("invalid --ttl %v: must be between 1s and 24h", ttl)
		case owner == "":
			owner = cliOwner()
		}
		if err := checkOwnerAndMetadata(owner, metadata); err != nil {
			return err
		}
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SessionOpenReply, error) {
			req := &coorddv1.SessionOpenRequest{
				Ttl:      durationpb.New(ttl),
				Owner:    owner,
				Metadata: metadata,
				Nonce:    randomBytes(16),
				Secret:   randomBytes(16),
			}
			if err := writeSecret(secretFile, req.Secret); err != nil {
				return nil, err
			}
			r, err := read(ctx, o, verb.SessionOpen, "", req, &coorddv1.SessionOpenReply{})
			if err != nil {
				removeSecret(secretFile)
			}
			return r, err
		}, func(r *coorddv1.SessionOpenReply) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), r.GetSession())
			return err
		}, "secret")
	}
	return cmd
}

func sessionCloseCommand(c *clientFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "close ID --secret-file F",
		Short:             "Close a session and release its locks",
		Args:              exactly(1),
		ValidArgsFunction: c.completeNames(sessionNumbers),
		Long: "Close a session, atomically releasing its locks and canceling its pending\n" +
			"requests. Closing a session that has already ended is not an error.\n\n" +
			"The client that owns the session is notified immediately. If the notification is\n" +
			"lost, the client detects the closure at its next renewal, within a third of the\n" +
			"TTL. Other clients may acquire the locks before then, so only fencing\n" +
			"tokens protect the resources during that time.",
		Example: "  coordd session close 7 --secret-file s",
	}
	var secretFile string
	var generation uint64
	cmd.Flags().StringVar(&secretFile, "secret-file", "",
		"file containing the session secret, as returned by session.open")
	cmd.Flags().Uint64Var(&generation, "generation", 0, "session generation, if the session was resumed")
	commandLineOnly(cmd.Flags(), "generation")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := parseSessionID(args[0])
		if err != nil {
			return err
		}
		if secretFile == "" {
			return usagef("close requires --secret-file; without the secret, " +
				"an operator can revoke a lock with `coordd lock release NAME --force --reason TEXT`")
		}
		secret, err := readSecret(secretFile)
		if err != nil {
			return err
		}
		ended := false
		return runRequest(c, cmd, func(ctx context.Context, o *client.Operator) (*coorddv1.SessionCloseReply, error) {
			// Omit the sequence number, so that the request cannot conflict with the session
			// owner's requests.
			req := &coorddv1.SessionCloseRequest{Session: id, Secret: secret, Generation: generation}
			r, err := read(ctx, o, verb.SessionClose, "", req, &coorddv1.SessionCloseReply{})
			// Send a new request to check whether the session has ended. Any other failure of that
			// request leaves the outcome of the first one unknown.
			if codeOf(err) == coorddv1.CodeOutcomeUnknown {
				_, checkErr := read(ctx, o, verb.SessionClose, "", req, r)
				if checkErr == nil || codeOf(checkErr) == coorddv1.CodeSessionExpired {
					err = checkErr
				} else {
					err = fmt.Errorf("%w; the check of the session failed: %v", err, checkErr)
				}
			}
			ended = codeOf(err) == coorddv1.CodeSessionExpired
			if ended {
				err = nil // expired, or closed by an attempt whose response was lost
			}
			return r, err
		}, func(r *coorddv1.SessionCloseReply) error {
			text := fmt.Sprintf("session %d closed; locks released: %d", id, r.GetReleased())
			if ended {
				text = fmt.Sprintf("session %d was already closed or expired", id)
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
			return err
		})
	}
	return cmd
}

// sessionNumbers lists session IDs with their owners, for shell completion.
func sessionNumbers(ctx context.Context, o *client.Operator, typed string) (numbers []string, err error) {
	r, err := listSessions("")(ctx, o, "", completionPage, "")
	for _, s := range r.GetSessions() {
		if n := strconv.FormatUint(s.GetSession(), 10); strings.HasPrefix(n, typed) {
			numbers = append(numbers, cobra.CompletionWithDesc(n, s.GetOwner()))
		}
	}
	return numbers, err
}

func listSessions(contains string) lister[*coorddv1.SessionListReply] {
	return func(
		ctx context.Context, o *client.Operator, owner string, size uint32, token string,
	) (*coorddv1.SessionListReply, error) {
		return read(ctx, o, verb.SessionList, "",
			&coorddv1.SessionListRequest{Owner: owner, Contains: contains, PageSize: size, PageToken: token},
			&coorddv1.SessionListReply{})
	}
}

// cliOwner returns the default owner name of this process.
func cliOwner() string {
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	return fmt.Sprintf("coordd[%d]@%s", os.Getpid(), host)
}

// randomBytes returns n random bytes.
func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails (crypto/rand)
	return b
}
