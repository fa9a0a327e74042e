import { PageHeader } from '../../kit/Layout';

export function Workers() {
  return <PageHeader title="Workers" />;
}
