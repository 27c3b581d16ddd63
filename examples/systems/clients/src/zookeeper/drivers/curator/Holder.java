import java.io.IOException;

import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.zookeeper.CreateMode;

/** A process that holds a mutex, a latch and two ephemeral nodes, until it is killed. */
public final class Holder {
    static final String MUTEX = "/held/mutex";
    static final String LATCH = "/held/latch";
    static final String CACHED = "/cached/holder";
    static final String CONTAINED = "/outer/inner/holder";

    private static final int SESSION_MS = 8_000;

    static Process start(String hosts, String root) throws IOException {
        String classPath = System.getProperty("java.class.path");
        var command = new ProcessBuilder("java", "-XX:TieredStopAtLevel=1", "-Xmx64m",
                "-cp", classPath, "Holder", hosts, root);
        Process holder = command.redirectError(ProcessBuilder.Redirect.INHERIT).start();
        Stage.expect(holder.inputReader().readLine(), "holding");
        return holder;
    }

    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = Stage.connect(arguments[0], SESSION_MS);
        String root = arguments[1];
        new InterProcessMutex(client, root + MUTEX).acquire();
        LeaderLatch latch = new LeaderLatch(client, root + LATCH, "holder");
        latch.start();
        latch.await();
        client.create().creatingParentsIfNeeded().withMode(CreateMode.EPHEMERAL)
                .forPath(root + CACHED, "alive".getBytes());
        client.create().creatingParentContainersIfNeeded().withMode(CreateMode.EPHEMERAL)
                .forPath(root + CONTAINED);
        System.out.println("holding");
        // The input ends with the parent, so this process cannot outlive it.
        System.in.readAllBytes();
        System.exit(0);
    }
}
