package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/pkg/client"
)

// absenceCodes are the errors for an object that may exist in another namespace.
var absenceCodes = []string{
	coorddv1.CodeNotFound, coorddv1.CodeNotHeld, coorddv1.CodeSeqNotFound, coorddv1.CodeSessionUnknown,
	coorddv1.CodeSessionExpired,
}

// describesNothing reports whether a successful response is the one for an unknown name.
func describesNothing(response proto.Message) bool {
	switch r := response.(type) {
	case *coorddv1.LockGetReply:
		return r.GetLock().GetState() == coorddv1.Lock_FREE
	case *coorddv1.LockWhyReply:
		return r.GetLock().GetState() == coorddv1.Lock_FREE
	case *coorddv1.LockResizeReply:
		return r.GetIndex() == 0
	case *coorddv1.LockUnmarkReply:
		return r.GetDeleted() == 0
	case *coorddv1.JobForgetReply:
		return !r.GetDeleted()
	}
	return false
}

// noteNamespace names the namespace of an empty list. It does so for an absent object only if the user
// has selected no namespace and can read others. user is nil unless the client has looked up its
// namespace. err is the command's result, which noteNamespace returns with the same code.
func (c *clientFlags) noteNamespace(cmd *cobra.Command, cl *client.Client, user *natsconn.Namespaces, err error) error {
	if user == nil || !user.Several() {
		if err != nil || !c.listedNothing {
			return err
		}
		namespace, err := cl.Namespace(cmd.Context())
		if err == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "coordd: no results in namespace %q\n", namespace)
		}
		return err
	}
	note := fmt.Sprintf("coordd: used namespace %q; set --namespace to select another", user.Default)
	others := slices.DeleteFunc(slices.Clone(user.Permitted), func(ns string) bool {
		return ns == user.Default || ns == "*"
	})
	if len(others) > 0 {
		note += " (the user has " + strings.Join(others, ", ") + ")"
	}
	switch {
	case err == nil && (c.foundNothing || c.listedNothing):
		fmt.Fprintln(cmd.ErrOrStderr(), note)
	case err != nil && *c.format == outputText && slices.Contains(absenceCodes, bodyOf(err).Code):
		// In other formats, stderr must remain one document.
		return fmt.Errorf("%w\n%s", err, note)
	}
	return err
}
