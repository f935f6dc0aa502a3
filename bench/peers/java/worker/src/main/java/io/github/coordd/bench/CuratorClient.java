package io.github.coordd.bench;

import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.List;
import java.util.OptionalLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.ACLProvider;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;

/** Uses Curator's InterProcessMutex with default options. */
final class CuratorClient implements Client {
  private final CuratorFramework curator;

  CuratorClient(Worker.Setup setup) throws InterruptedException {
    // ZooKeeper's client selects a random server of its list, so the list has only the first address.
    CuratorFrameworkFactory.Builder builder = CuratorFrameworkFactory.builder()
        .connectString(setup.addresses().get(0))
        .ensembleTracker(false)
        .retryPolicy(new ExponentialBackoffRetry(1000, 3));
    if (setup.ca() != null) {
      builder.zkClientConfig(trusting(setup.ca()));
      builder.authorization("digest", (setup.user() + ":" + setup.password()).getBytes(StandardCharsets.UTF_8));
      builder.aclProvider(new CreatorOnly());
    }
    curator = builder.build();
    curator.start();
    curator.blockUntilConnected();
  }

  private static ZKClientConfig trusting(String ca) {
    ZKClientConfig config = new ZKClientConfig();
    config.setProperty("zookeeper.client.secure", "true");
    config.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
    config.setProperty("zookeeper.ssl.trustStore.location", ca);
    config.setProperty("zookeeper.ssl.trustStore.type", "PEM");
    return config;
  }

  @Override
  public Lock lock(String name) {
    InterProcessMutex mutex = new InterProcessMutex(curator, "/" + name);
    return new Lock() {
      @Override
      public OptionalLong acquire() throws Exception {
        mutex.acquire();
        return OptionalLong.empty();
      }

      @Override
      public void release() throws Exception {
        mutex.release();
      }
    };
  }

  /** Restricts each new node to the user that creates it. */
  private static final class CreatorOnly implements ACLProvider {
    // Ids.CREATOR_ALL_ACL is equal, but the compiler warns about its annotation, whose class is absent.
    private static final List<ACL> ACLS = Collections.singletonList(new ACL(ZooDefs.Perms.ALL, new Id("auth", "")));

    @Override
    public List<ACL> getDefaultAcl() {
      return ACLS;
    }

    @Override
    public List<ACL> getAclForPath(String path) {
      return getDefaultAcl();
    }
  }
}
