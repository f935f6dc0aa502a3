// Acquires and releases locks with the NATS C client, and survives errors that contain their names.
//
//   lock URL TOKEN...      each token is a lock name, encoded as in a subject
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static natsConnection *nc;

static void fail(const char *what, const char *text) {
  fprintf(stderr, "%s: %s\n", what, text);
  exit(1);
}

// ask sends a request, checks its error code ("" for success) and returns the response.
static natsMsg *ask(const char *verb, const char *token, const char *body, const char *code) {
  char subject[1024];
  snprintf(subject, sizeof subject, "coord.v1.default.%s%s%s", verb, *token ? "." : "", token);
  natsMsg *msg = NULL;
  natsStatus s = natsConnection_RequestString(&msg, nc, subject, body, 5000);
  if (s != NATS_OK) fail(subject, natsStatus_GetText(s));
  const char *got = "", *text = "";
  if (natsMsgHeader_Get(msg, "Nats-Service-Error-Code", &got) != NATS_OK) got = "";
  if (natsMsgHeader_Get(msg, "Nats-Service-Error", &text) != NATS_OK) text = "";
  if ((*code == 0) != (*got == 0) || (*code && !strstr(natsMsg_GetData(msg), code))) fail(subject, natsMsg_GetData(msg));
  for (const char *c = text; *c; c++)
    if ((unsigned char)*c >= 0x80) fail("a header that is not ASCII", text);
  return msg;
}

// field copies a string field from a response.
static void field(natsMsg *msg, const char *name, char *out, size_t size) {
  char key[64];
  snprintf(key, sizeof key, "\"%s\":\"", name);
  const char *at = strstr(natsMsg_GetData(msg), key);
  if (!at) fail("no field", name);
  at += strlen(key);
  snprintf(out, size, "%.*s", (int)strcspn(at, "\""), at);
}

static void check(const char *what, natsStatus s) {
  if (s != NATS_OK) fail(what, natsStatus_GetText(s));
}

// connect_to opens the connection, with TLS and a login if the environment names a user.
static void connect_to(const char *url) {
  natsOptions *options = NULL;
  check("create the options", natsOptions_Create(&options));
  check("set the URL", natsOptions_SetURL(options, url));
  const char *user = getenv("COORDD_USER");
  if (user) {
    char inbox[128];
    snprintf(inbox, sizeof inbox, "_INBOX.%s", user);
    check("enable TLS", natsOptions_SetSecure(options, true));
    check("load the CA", natsOptions_LoadCATrustedCertificates(options, getenv("COORDD_TLS_CA")));
    check("set the login", natsOptions_SetUserInfo(options, user, getenv("COORDD_PASSWORD")));
    check("set the inbox", natsOptions_SetCustomInboxPrefix(options, inbox));
  }
  check(url, natsConnection_Connect(&nc, options));
  natsOptions_Destroy(options);
}

int main(int argc, char **argv) {
  connect_to(argv[1]);
  natsMsg *msg = ask("session.open", "", "{\"ttl\":\"15s\",\"owner\":\"C\"}", "");
  char session[32], secret[64], fence[32], body[512];
  field(msg, "session", session, sizeof session);
  field(msg, "secret", secret, sizeof secret);
  natsMsg_Destroy(msg);
  int seq = 0;
  for (int i = 2; i < argc; i++) {
    const char *self = "{\"session\":\"%s\",\"secret\":\"%s\",\"seq\":%d%s%s}";
    snprintf(body, sizeof body, self, session, secret, ++seq, "", "");
    msg = ask("lock.acquire", argv[i], body, "");
    field(msg, "fence", fence, sizeof fence);
    natsMsg_Destroy(msg);
    snprintf(body, sizeof body, self, session, secret, ++seq, ",\"mode\":\"SEMAPHORE\",\"limit\":", "2");
    natsMsg_Destroy(ask("lock.acquire", argv[i], body, "LIMIT_MISMATCH")); // the error names the lock
    snprintf(body, sizeof body, self, session, secret, ++seq, ",\"fence\":", fence);
    natsMsg_Destroy(ask("lock.release", argv[i], body, ""));
  }
  printf("%d locks\n", argc - 2);
  natsConnection_Destroy(nc);
  nats_Close();
  return 0;
}
