package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/pkg/transport/credentials"
)

const (
	// authorityFile holds the certificate and the key of the throwaway CA.
	authorityFile = "authority.json"
	// throwawayLifetime is long, so that running members never have to switch to a new CA.
	throwawayLifetime = 10 * 365 * 24 * time.Hour
)

// throwawayCredentials issues a certificate that exists only in this process. The members must
// trust one CA, so they share it through dir; the default is in the user's cache directory.
func throwawayCredentials(dir string, s *settings) (*credentials.Credentials, error) {
	if dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return nil, fmt.Errorf("failed to locate a directory for the throwaway CA: %w; set --tls-dir", err)
		}
		dir = filepath.Join(cache, "coordd-"+clusterName)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("failed to create the directory for the throwaway CA: %w; set --tls-dir", err)
	}
	private, err := os.MkdirTemp(dir, "")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(private)

	shared := filepath.Join(dir, authorityFile)
	authority, root, err := sharedAuthority(shared, private)
	if err != nil {
		return nil, fmt.Errorf("failed to load the throwaway CA: %w; delete %s and restart all members", err, shared)
	}
	pair, err := authority.Issue(credentials.Name{Cluster: clusterName, Member: nameOf(s.id)}, nil, time.Now(),
		throwawayLifetime)
	if err != nil {
		return nil, err
	}
	cfg := credentials.Config{Cert: filepath.Join(private, "cert.pem"), Key: filepath.Join(private, "key.pem"),
		Authority: filepath.Join(private, "ca.pem"), Cluster: clusterName, Member: nameOf(s.id), Logger: s.logger}
	if err := errors.Join(os.WriteFile(cfg.Cert, pair.Cert, 0o600), os.WriteFile(cfg.Key, pair.Key, 0o600),
		os.WriteFile(cfg.Authority, root, 0o600)); err != nil {
		return nil, err
	}
	(&printer{s.out, nameOf(s.id)}).printf("using a throwaway certificate from the CA in %s", shared)
	return credentials.Load(cfg)
}

// sharedAuthority returns the CA in file and its certificate, and creates the file if necessary.
// Each member prepares a CA in its private directory and links it into place. Only the first link
// succeeds, so members that start simultaneously agree.
func sharedAuthority(file, private string) (_ *credentials.Authority, cert []byte, err error) {
	_, pair, err := credentials.NewAuthority(clusterName, time.Now(), throwawayLifetime)
	if err != nil {
		return nil, nil, err
	}
	data, _ := json.Marshal(pair)
	candidate := filepath.Join(private, authorityFile)
	if err := os.WriteFile(candidate, data, 0o600); err != nil {
		return nil, nil, err
	}
	if err := os.Link(candidate, file); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, nil, err
	}
	if data, err = os.ReadFile(file); err != nil {
		return nil, nil, err
	}
	var stored credentials.Pair
	if err := json.Unmarshal(data, &stored); err != nil {
		return nil, nil, err
	}
	authority, err := credentials.ParseAuthority(stored)
	return authority, stored.Cert, err
}
