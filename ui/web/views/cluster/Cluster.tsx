import { PageHeader } from '../../kit/Layout';

export function Cluster() {
  return <PageHeader title="Cluster" />;
}
