package client

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/protocol/natsconn"
)

// ConnectFromEnv is like [Connect], with the settings in the command line's environment variables:
//
//   - COORDD_NATS_URL and COORDD_SUBJECT_PREFIX; the default is the cluster of `coordd dev`
//   - COORDD_USER and COORDD_PASSWORD, COORDD_CREDS, or COORDD_NKEY
//   - COORDD_TLS_CA, COORDD_TLS_CERT and COORDD_TLS_KEY
//   - COORDD_NAMESPACE, COORDD_OWNER, COORDD_TIMEOUT and COORDD_TTL
//
// An empty variable counts as unset, and opts take precedence over valid variables. ConnectFromEnv
// reads no configuration file. It requires COORDD_NATS_URL if COORDD_CONFIG or COORDD_HTTP_URL
// may name another cluster.
func ConnectFromEnv(ctx context.Context, opts ...Option) (*Client, error) {
	url := os.Getenv("COORDD_NATS_URL")
	for _, name := range []string{"COORDD_CONFIG", "COORDD_HTTP_URL"} {
		if url == "" && os.Getenv(name) != "" {
			return nil, localError(coorddv1.CodeBadRequest, "the Go client does not read %s; set COORDD_NATS_URL", name)
		}
	}
	url = cmp.Or(url, nats.DefaultURL)
	if _, err := natsconn.ParseURLs(url); err != nil {
		return nil, localError(coorddv1.CodeBadRequest, "COORDD_NATS_URL: %v", err)
	}
	login := func(string) Option { return WithLogin(os.Getenv("COORDD_USER"), os.Getenv("COORDD_PASSWORD")) }
	pair := func(string) Option { return WithCertificate(os.Getenv("COORDD_TLS_CERT"), os.Getenv("COORDD_TLS_KEY")) }
	var settings []Option
	for _, variable := range []struct {
		name   string
		option func(value string) Option
	}{
		{"COORDD_SUBJECT_PREFIX", WithSubjectPrefix},
		{"COORDD_USER or COORDD_PASSWORD", login},
		{"COORDD_CREDS", func(path string) Option { return natsOption(natsconn.Credentials(path, files.Read)) }},
		{"COORDD_NKEY", func(path string) Option { return natsOption(natsconn.NKey(path, files.Read)) }},
		{"COORDD_TLS_CA", WithCA},
		{"COORDD_TLS_CERT or COORDD_TLS_KEY", pair},
		{"COORDD_NAMESPACE", WithNamespace},
		{"COORDD_OWNER", WithOwner},
		{"COORDD_TIMEOUT", func(text string) Option { return durationOption(text, WithTimeout) }},
		{"COORDD_TTL", func(text string) Option { return durationOption(text, WithTTL) }},
	} {
		first, second, _ := strings.Cut(variable.name, " or ")
		value := cmp.Or(os.Getenv(first), os.Getenv(second))
		if value == "" {
			continue
		}
		option := variable.option(value)
		if _, err := newConfig([]Option{option}); err != nil {
			return nil, fmt.Errorf("%s: %w", variable.name, matchAlso(err, ErrBadRequest))
		}
		settings = append(settings, option)
	}
	return Connect(ctx, url, append(settings, opts...)...)
}

func durationOption(text string, option func(time.Duration) Option) Option {
	d, err := time.ParseDuration(text)
	if err != nil {
		return invalidOption(err)
	}
	return option(d)
}
