import { PageHeader } from '../../kit/Layout';

export function Overview() {
  return <PageHeader title="Overview" />;
}
