package dev.larder.hadoop;

import java.io.Closeable;
import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * The current keys of S3A's credential providers. It uses reflection, because their types come from
 * version 1 of the AWS SDK up to Hadoop 3.3, and from version 2 since then.
 */
final class S3aCredentials implements Signer.KeySource, Closeable {
  private final AutoCloseable providers;
  private final AtomicBoolean isClosed = new AtomicBoolean();

  /** Takes one reference to an AWSCredentialProviderList. */
  S3aCredentials(AutoCloseable providers) {
    this.providers = providers;
  }

  @Override
  public Signer.Keys current() throws IOException {
    Object keys = call(providers, "resolveCredentials", "getCredentials");
    Object id = call(keys, "accessKeyId", "getAWSAccessKeyId");
    Object secret = call(keys, "secretAccessKey", "getAWSSecretKey");
    if (id == null || secret == null) {
      throw new IOException("the credential providers of S3A have no access key");
    }
    return new Signer.Keys(
        (String) id, (String) secret, (String) call(keys, "sessionToken", "getSessionToken"));
  }

  /** Returns the result of the first of these methods that exists, or null. */
  private static Object call(Object target, String... names) throws IOException {
    for (int i = 0; target != null && i < names.length; i++) {
      try {
        Method method = target.getClass().getMethod(names[i]);
        method.setAccessible(true); // its class need not be public
        return method.invoke(target);
      } catch (NoSuchMethodException e) {
        continue;
      } catch (IllegalAccessException | InvocationTargetException e) {
        throw new IOException("cannot get the credentials of S3A: " + e.getCause(), e);
      }
    }
    return null;
  }

  @Override
  public void close() throws IOException {
    try {
      if (!isClosed.getAndSet(true)) {
        providers.close();
      }
    } catch (Exception e) {
      throw new IOException("cannot close the credential providers of S3A", e);
    }
  }
}
